"""The rules that the tests leave out, each as a change of the model's text."""

from tests.suites.model.spin import Edits

_RESTARTED = "  truncate_after(durable_index);\n"
_WON = "is_quorum(membership, my.votes_granted)"
_BEGUN = "the_read.term = my.current_term;"
_CONFIRMED = "is_quorum(the_read.answered_members, the_read.confirming)"

WITHOUT: dict[str, Edits] = {
    # ---- elections
    "ONE_VOTE": [(" && !my.has_voted", "")],
    "VOTE_ON_DISK": [(_RESTARTED, f"{_RESTARTED} my.has_voted = false;")],
    "TERM_ON_DISK": [
        (
            _RESTARTED,
            f"""{_RESTARTED}
            when (my.current_term != term_of(last(my.log)))
              my.current_term = term_of(last(my.log));
              my.has_voted = false
            done;""",
        )
    ],
    "VOTE_OF_THIS_TERM": [
        ("votes_granted = only(me)", "votes_granted = my.votes_granted | only(me)")
    ],
    "COUNT_ONCE": [
        (_WON, "2 * size(counted(membership, my.votes_granted)) - 1 > size(names(membership)) / 2")
    ],
    "COMPARE_LOGS": [(" && is_up_to_date", "")],
    "LATER_TERM_WINS": [
        (
            "(candidate_last_term > my_last_term ||",
            """(candidate.log.last_index > my.log.last_index ||
            candidate.log.last_index == my.log.last_index &&
            candidate_last_term > my_last_term ||""",
        )
    ],
    # ---- replication
    "CHECK_PREVIOUS": [("when (index == 0 ||", "when (index <= my.log.last_index + 1 ||")],
    "TRUNCATE_ONLY_CONFLICTS": [
        ("term_at(my.log, index) != term_at(leadership[slot].sent, index) && ", "")
    ],
    "MATCH_VERIFIED": [("acknowledge(slot, index)", "acknowledge(slot, my.log.last_index)")],
    "HINT_IS_NO_MATCH": [
        (
            "acknowledge(slot, index)",
            """acknowledge(slot, index)
            :: my.log.last_index < index &&
               term_at(my.log, index - 1) != term_at(leadership[slot].sent, index - 1) ->
              acknowledge(slot, my.log.last_index)""",
        )
    ],
    "COMMIT_VERIFIED": [
        ("when (min(commit, index)", "when (min(commit, my.log.last_index)"),
        ("= min(commit, index)", "= min(commit, my.log.last_index)"),
    ],
    "COMMIT_OWN_TERM": [
        (" && term_at(my.log, N) == my.current_term", ""),
        ("term_at(leadership[to].sent, matched) == leader_term", "true"),
    ],
    "ACK_OF_THIS_TERM": [
        ("{ as_leader.match_index[i] = 0 }", "{ skip }"),
        (
            "my.role = LEADER;",
            """my.role = LEADER;
            when (my_slot > 0 && !has(leadership[my_slot - 1].followers, me))   /* it led before */
              for (i : 0 .. INSTANCES - 1) {
                as_leader.match_index[i] = leadership[my_slot - 1].match_index[i]
              }
            done;""",
        ),
    ],
    "COUNT_DURABLE": [
        ("new_commit = persisted_index", "skip"),
        ("match_index[i] >= N)", "match_index[i] >= N || i == me)"),
    ],
    # ---- reads
    "READ_AFTER_COMMIT": [("when (has_committed_in_term && ", "when (")],
    "READ_CONFIRMED": [(" && is_quorum(membership, answering)", "")],
    # ---- confirmed reads
    "ANSWER_AFTER_COMMIT": [("the_read.term && has_committed_in_term", "the_read.term")],
    "AWAIT_CONFIRMERS": [(f" && {_CONFIRMED}", "")],
    "CONFIRM_AFTER_BEGIN": [
        (_BEGUN, f"{_BEGUN} the_read.confirming = as_leader.followers;"),
    ],
    "CONFIRM_TERM": [(" && is_in_term_of_read)", " && my.role != EMPTY)")],
    "CONFIRM_EPOCH": [(" && my.epoch == the_read.epoch && is_in", " && is_in")],
    "CONFIRM_INSTANCE": [
        (
            _CONFIRMED,
            """size(names(the_read.answered_members) & names_of(the_read.confirming)) >
            size(names(the_read.answered_members)) / 2""",
        )
    ],
    "CONFIRM_LATEST_MEMBERS": [
        ("the_read.answered_members = membership", "the_read.answered_members = my.log.at[0]")
    ],
    "CONFIRM_CHECKED_DISK": [("!is_checking_disk && ", "")],
    # ---- membership changes
    "BY_INSTANCE": [("(instances(e) & (set))", "(names(e) & names_of(set))")],
    "VACANT_COUNTS": [("size(names(e)) / 2", "size(instances(e)) / 2")],
    "IN_FORCE_AT_ONCE": [(_WON, "is_quorum(my.log.at[my.commit_index], my.votes_granted)")],
    "ONLY_MEMBERS_CAMPAIGN": [("when (counted(membership, only(me)))", "when (true)")],
    "ONE_STEP": [
        ("membership & ~predecessor", "membership & ~predecessor | only(newcomer)"),
        ("is_quorum(proposed, healthy) && !has(lost", "!has(lost"),
    ],
    "ONE_AT_A_TIME": [(" && same_members(membership, my.log.at[my.commit_index])", "")],
    "OWN_TERM_FIRST": [("may_change (has_committed_in_term && ", "may_change (")],
    "NEVER_BACK": [
        ("in_log | instances(my.log.at[n])", "instances(membership)"),
        (" && !server[newcomer].was_member", ""),
    ],
    "LEADER_STAYS": [(" && has(proposed, me)", "")],
    # ---- recovery
    "CHECK_EPOCH": [
        ("candidate.epoch == my.epoch", "true"),
        ("slot / TERMS == my.epoch", "true"),
        ("server[newcomer].epoch == my.epoch", "true"),
    ],
    "SURVIVOR_KEEPS_DATA": [
        (
            "when (has(my.log.at[n], me))",
            "when (has(my.log.at[n], me) && (last_with_me == LOG_SIZE || last_with_me == n - 1))",
        )
    ],
    "RECOVERY_RAISES_TERM": [
        ("my.current_term = my.current_term + 1;", ""),
        ("FIRST_TERM - 2 * my.epoch", "FIRST_TERM - my.epoch"),
    ],
}
