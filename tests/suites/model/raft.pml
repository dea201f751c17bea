/* Raft with instances, membership changes and a recovery epoch: a model of raftudp/core/consensus/.
 *
 * Begin with `Server` at the end. README.md explains the network and the bounds. spin.py sets the
 * bounds, such as TERMS. `RULE(...)` is true, unless a test leaves that rule out. */

#include "vocabulary.pml"

mtype = { EMPTY, FOLLOWER, CANDIDATE, LEADER }   /* a learner is a follower that is no member */

typedef ServerState {
  mtype role;
  byte current_term;
  byte commit_index;
  byte votes_granted;            /* of a candidate: the votes that were sent to it */
  bit has_voted;                 /* `voted_for` is set */
  bit epoch;
  bit was_member;
  Log log
}

/* One for each term of each epoch. It is also the network: each entry of `sent` can reach each
 * follower at any time, in any order, often or never, and also after the leader has died. */
typedef Leadership {
  Log sent;
  byte leader_commit;
  byte followers;
  byte match_index[INSTANCES]    /* the highest acknowledgements that were sent to the leader */
}

ServerState server[INSTANCES];
Leadership leadership[EPOCHS * TERMS];
byte lost;                       /* the instances that have lost their data */
byte leading;                    /* the leaderships whose leader still leads */

/* Parameters and temporary values of a step. They are 0 between steps, so they add no states. */
byte other, index, commit, i, j, set, named;
Entry entry;

#define me _pid
#define my server[me]
#define my_slot (my.epoch * TERMS + terms_used(me))
#define as_leader leadership[my_slot]
#define persisted_index as_leader.match_index[me]
#define membership last(my.log)
#define voters my.log.at[(RULE(IN_FORCE_AT_ONCE) -> my.log.last_index : my.commit_index)]
#define is_own_term(n) (term_of(my.log.at[n]) == my.current_term)
#define accepts(its_epoch) (my.epoch == its_epoch || !RULE(CHECK_EPOCH))
#define has_started(x) (TWINS || !(with_name(name_of(x)) & (only(x) - 1) & ~lost))
#define runs(x) (has_started(x) && !has(lost, x))
#define follows_me(x) (server[x].role == FOLLOWER && server[x].epoch == my.epoch && server[x].current_term == my.current_term)

/* `set` becomes the instances `i` that meet the condition. */
#define collect(condition) set = 0; for (i : 0 .. INSTANCES - 1) { set = set | (condition) << i }

#include "properties.pml"
#include "output.pml"

/* ---- the log and the roles (log.py, transitions.py) */

inline append(new_entry) {
  my.log.at[my.log.last_index + 1] = new_entry;
  my.log.last_index++;
  my.was_member = WAITS && (my.was_member || has(membership, me))
}

inline truncate_after(n) {
  check(LEADER_APPEND_ONLY, my.role != LEADER);
  do
  :: my.log.last_index > n -> last(my.log) = 0; my.log.last_index--
  :: else -> break
  od
}

inline become_follower() {
  when (my.role == LEADER)
    leading = leading & ~only(my_slot);
    for (i : 0 .. INSTANCES - 1) { as_leader.match_index[i] = 0 }
  done;
  my.role = FOLLOWER;
  my.votes_granted = 0
}

inline update_term(term) {
  when (term > my.current_term)
    become_follower();
    my.current_term = term;
    my.has_voted = false
  done
}

/* `named` becomes the instances that may not join, because the log has them (rule 5). */
inline find_named() {
  for (i : 0 .. my.log.last_index) {
    named = (RULE(NEVER_BACK) -> named | instances(my.log.at[i]) : instances(membership))
  }
}

/* The leader sends its log to the members, and to newcomers whose name has no instance. */
inline flush() {
  for (i : 0 .. my.log.last_index) { as_leader.sent.at[i] = my.log.at[i] }
  as_leader.sent.last_index = my.log.last_index;
  as_leader.leader_commit = my.commit_index;
  find_named();
  collect(counted(membership, only(i)) || !has(named, i) && !instance_with(membership, name_of(i)));
  as_leader.followers = (as_leader.followers | set) & ~only(me) & ~lost
}

/* ---- commitment (replication.py) */

inline advance_commit_index(n) {
  collect(as_leader.match_index[i] >= n || i == me && !RULE(COUNT_DURABLE));
  when (is_quorum(membership, set) && (is_own_term(n) || !RULE(COMMIT_OWN_TERM)))
    my.commit_index = n;
    as_leader.leader_commit = n;
    apply_committed();
    for (i : 0 .. INSTANCES - 1) {   /* these acknowledgements no longer matter */
      when (i != me && as_leader.match_index[i] <= n) as_leader.match_index[i] = 0 done
    }
  done
}

/* The acknowledgements of `index` arrive. If they need the leader, its own disk sets the limit. */
inline handle_responses() {
  when (index > persisted_index && RULE(COUNT_DURABLE))
    collect(as_leader.match_index[i] >= index);
    when (!is_quorum(membership, set) && is_quorum(membership, set | only(me))) index = persisted_index done
  done;
  when (index > my.commit_index) advance_commit_index(index) done
}

inline append_as_leader(name_set, instance_set, is_durable) {
  append(entry_of(my.current_term, name_set, instance_set));
  when (is_durable) persisted_index = my.log.last_index done
}

/* ---- elections (election.py) */

inline count_votes() {
  set = counted(voters, my.votes_granted);
  when ((RULE(COUNT_ONCE) -> size(set) : 2 * size(set) - 1) >= quorum_size(voters))
    check(ELECTION_SAFETY, !as_leader.sent.at[0]);
    note(ELECTION_AFTER_CHANGE, !same_members(membership, my.log.at[0]));
    my.role = LEADER;
    my.votes_granted = 0;
    leading = leading | only(my_slot);
    append_as_leader(names(membership), instances(membership), true)   /* the NOOP */
  done
}

inline start_election() {
  when (counted(membership, only(me)) || !RULE(ONLY_MEMBERS_CAMPAIGN))
    my.role = CANDIDATE;
    my.current_term++;
    my.has_voted = true;
    my.votes_granted = only(me) | (RULE(VOTE_OF_THIS_TERM) -> 0 : my.votes_granted);
    when (instances(membership) == only(me)) count_votes() done
  done
}

#define is_up_to_date(its) (term_of(last(its)) > term_of(last(my.log)) || \
  term_of(last(its)) == term_of(last(my.log)) && its.last_index >= my.log.last_index)

#define candidate server[other]
inline on_request_vote() {
  when (accepts(candidate.epoch) && counted(last(candidate.log), only(me)))
    update_term(candidate.current_term);
    when (my.current_term == candidate.current_term && my.role == FOLLOWER &&
          (!my.has_voted || !RULE(ONE_VOTE)) &&
          (is_up_to_date(candidate.log) || !RULE(COMPARE_LOGS)))
      my.has_voted = true;
      candidate.votes_granted = candidate.votes_granted | only(me)
    done
  done
}

/* ---- crashes and recovery (transitions.py) */

inline restart() {
  index = (my.role == LEADER -> persisted_index : my.log.last_index);
  become_follower();
  truncate_after(index);
  my.commit_index = 0;
  when (!RULE(VOTE_ON_DISK)) my.has_voted = false done;
  when (!RULE(TERM_ON_DISK) && !is_own_term(index))
    my.current_term = term_of(last(my.log));
    my.has_voted = false
  done
}

/* The instance ends. The votes, entries and acknowledgements that it has sent can still arrive. */
inline lose_data() {
  become_follower();
  truncate_after(0);
  my.role = EMPTY;
  my.log.at[0] = 0; my.current_term = 0; my.commit_index = 0;
  my.has_voted = false; my.epoch = 0; my.was_member = false;
  for (i : 0 .. EPOCHS * TERMS - 1) { leadership[i].followers = leadership[i].followers & ~only(me) }
  lost = lost | only(me)
}

inline adopt_epoch() {
  become_follower();
  my.epoch = 1;
  my.current_term = my.current_term + RULE(RECOVERY_RAISES_TERM);
  entry = entry_of(my.current_term, only(name_of(me)), only(me));
  append(entry);
  start_election()
}

/* ---- a follower gets the entry at `index` and the commit index `commit` (replication.py) */

#define sender leadership[other]
#define sender_term term_of(last(sender.sent))
#define matches(n) (term_of(my.log.at[n]) == term_of(sender.sent.at[n]))

/* An acknowledgement is kept only if it can still commit something. */
inline acknowledge(n) {
  when (has(leading, other) && n > sender.leader_commit && n > sender.match_index[me] &&
        (term_of(sender.sent.at[n]) == sender_term || !RULE(COMMIT_OWN_TERM)))
    sender.match_index[me] = n
  done
}

inline end_if_replaced() {
  j = LOG_SIZE;   /* becomes the index of the last entry that has this instance */
  for (i : 0 .. my.log.last_index) { j = (has(my.log.at[i], me) -> i : j) }
  when (j < my.commit_index && is_vacant(my.log.at[j + 1], name_of(me)))
    check(MEMBERS_KEEP_DATA, !has(last(committed[my.epoch]), me));
    lose_data()
  done
}

inline append_from_leader() {
  if
  :: index == 0 || matches(index - 1) || !RULE(CHECK_PREVIOUS) && index - 1 <= my.log.last_index ->
    when (index > 0 && (!matches(index) || !RULE(TRUNCATE_ONLY_CONFLICTS)))
      note(CHANGE_UNDONE, !same_members(membership, my.log.at[index - 1]));
      truncate_after(index - 1);
      append(sender.sent.at[index])
    done;
    j = (RULE(MATCH_VERIFIED) -> index : my.log.last_index);
    acknowledge(j);
    j = (RULE(COMMIT_VERIFIED) -> index : my.log.last_index);
    j = (commit < j -> commit : j);
    when (j > my.commit_index)
      my.commit_index = j;
      apply_committed();
      end_if_replaced()
    done
  :: else ->
    when (!RULE(HINT_IS_NO_MATCH) && my.log.last_index < index) acknowledge(my.log.last_index) done
  fi
}

inline on_append_entries() {
  when (my.role == EMPTY)   /* join_as_learner */
    my.epoch = other / TERMS;
    my.log.at[0] = sender.sent.at[0]
  done;
  when (accepts(other / TERMS))
    update_term(sender_term);
    when (my.current_term == sender_term && my.role != LEADER)
      become_follower();
      append_from_leader()
    done
  done
}

/* ---- reads (reading.py) */

inline read_index() {
  collect(i == me || follows_me(i));
  when ((is_own_term(my.commit_index) || !RULE(READ_AFTER_COMMIT)) &&
        (is_quorum(membership, set) || !RULE(READ_CONFIRMED)))
    check(READS_ARE_CURRENT, my.commit_index >= committed[my.epoch].last_index)
  done
}

/* ---- membership changes (membership_change.py) */

/* Rule 2. */
#define may_change ((is_own_term(my.commit_index) || !RULE(OWN_TERM_FIRST)) && \
  (same_members(membership, my.log.at[my.commit_index]) || !RULE(ONE_AT_A_TIME)))

/* Rules 3 and 4. They apply only with WAITS. `set` has the healthy instances. */
#define is_healthy(x) (x == me || follows_me(x) && server[x].log.at[my.commit_index] == my.log.at[my.commit_index])
#define answers_challenge (runs(other) && (server[other].role == EMPTY || accepts(server[other].epoch)))
#define keeps_quorum is_quorum(entry, set)
#define is_everyone_healthy (names_of(instances(entry) & set) == names(entry))

inline change_membership(is_ready) {
  when (may_change && (is_ready || !WAITS) && (has(entry, me) || !RULE(LEADER_STAYS)))   /* rule 6 */
    append_as_leader(names(entry), instances(entry), true)
  done
}

#define predecessor instance_with(membership, name_of(other))
inline change_for_newcomer() {
  find_named();
  when (!has(named, other) && !(server[other].was_member && RULE(NEVER_BACK)))   /* rule 5 */
    collect(is_healthy(i));
    if   /* `entry` becomes the new membership, and `j` whether all are ready for it */
    :: predecessor ->   /* VACATE. Rule 1: the newcomer does not take the place yet. */
      entry = membership & ~predecessor | (RULE(ONE_STEP) -> 0 : only(other));
      j = (keeps_quorum || !RULE(ONE_STEP)) && answers_challenge
    :: is_vacant(membership, name_of(other)) ->   /* FILL */
      entry = membership | only(other);
      j = keeps_quorum && has(set, other)
    :: else ->   /* ADD */
      entry = membership | entry_of(0, only(name_of(other)), only(other));
      j = is_everyone_healthy
    fi;
    change_membership(j)
  done
}

inline remove_member() {   /* REMOVE */
  collect(is_healthy(i));
  entry = membership & ~entry_of(0, only(other), instance_with(membership, other));
  change_membership(is_everyone_healthy)
}

/* ---- what can happen next: Spin tries every order of these steps */

/* To save time, a search skips some steps that would change nothing. */
#define matters(condition) (TRIES_ALL && seldom(2) || (condition))

#define has_room (my.log.last_index < ENTRIES + 2 * my.epoch)
#define may_append (my.role == LEADER && has_room)
#define may_change_now (may_append && persisted_index == my.log.last_index && matters(may_change))
#define may_time_out ((my.role == FOLLOWER || my.role == CANDIDATE) && has(CANDIDATES, me) && terms_used(me) < TERMS - 1 && has_room)
#define asks_me(x) (server[x].role == CANDIDATE && my.role != EMPTY && x != me && instance_with(last(server[x].log), name_of(me)) && \
  matters(server[x].current_term >= my.current_term + my.has_voted))
#define has_higher_term(x) (server[x].current_term > my.current_term && my.role != EMPTY && server[x].epoch == my.epoch)
#define sends_to_me(x) (has(leadership[x].followers, me) && runs(me) && matters(term_of(last(leadership[x].sent)) >= my.current_term))
#define was_sent(n) (n == 0 || n <= sender.sent.last_index && my.role != EMPTY && \
  matters(matches(n - 1) && (!matches(n) || FOLLOWERS_COMMIT)))
#define was_committed(n) (n <= sender.leader_commit)
#define is_uncommitted(n) (my.role == LEADER && n > my.commit_index && n <= my.log.last_index && matters(is_own_term(n)))
#define is_newcomer(x) (may_change_now && has_started(x) && !has(membership, x))
#define is_removable(x) (has(REMOVABLE, x) && may_change_now && has(names(membership), x))

/* The end of each step. A leader sends its new entries. Alone, it needs no answer to commit. */
inline finish() {
  when (my.role == LEADER)
    when (my.log.last_index > as_leader.sent.last_index) flush() done;
    index = persisted_index;
    when (instances(membership) == only(me) && index > my.commit_index) advance_commit_index(index) done
  done;
  show_servers();
  other = 0; index = 0; commit = 0; i = 0; j = 0; set = 0; named = 0; entry = 0
}
#define step(name, action) d_step { show_step(name); action; skip }

/* At the start the first server leads, and all members have its log. */
inline create_cluster() {
  for (i : 0 .. INSTANCES - 1) {
    server[i].role = (i == 0 -> LEADER : (i < MEMBERS -> FOLLOWER : EMPTY));
    when (i < MEMBERS)
      server[i].current_term = FIRST_TERM;
      server[i].has_voted = true;
      server[i].log.at[0] = entry_of(FIRST_TERM, only(MEMBERS) - 1, only(MEMBERS) - 1)
    done
  }
  leading = only(0);
  flush()
}

active [INSTANCES] proctype Server() {
  do
  :: atomic {
    if
    :: me == 0 && !my.role -> step("create", create_cluster())
    :: may_time_out && seldom(29) -> step("start-election", start_election())
    :: choose(other, INSTANCES, asks_me); step("request-vote", on_request_vote())
    :: my.role == CANDIDATE -> step("count-votes", count_votes())
    :: choose(other, INSTANCES, has_higher_term); step("update-term", update_term(server[other].current_term))
    :: COMMANDS && may_append && seldom(11) ->
       step("command", append_as_leader(names(membership), instances(membership), !SLOW_DISK))
    :: my.role == LEADER && persisted_index < my.log.last_index -> step("persist", persisted_index = my.log.last_index)
    :: choose(other, EPOCHS * TERMS, sends_to_me);
       choose(index, LOG_SIZE, was_sent);
#if FOLLOWERS_COMMIT
       choose(commit, LOG_SIZE, was_committed);
#endif
       step("append", on_append_entries())
    :: choose(index, LOG_SIZE, is_uncommitted); step("commit", handle_responses())
    :: my.role == LEADER && seldom(7) -> step("read-index", read_index())
    :: choose(other, INSTANCES, is_newcomer); step("newcomer", change_for_newcomer())
    :: choose(other, NAMES, is_removable); step("remove-member", remove_member())
    :: RESTARTS && my.current_term && seldom(53) -> step("restart", restart())
    :: size(lost) < LOSSES && my.current_term && seldom(67) -> step("lose-data", lose_data())
#if RECOVERS
    :: !committed[1].last_index && my.current_term && seldom(41) -> step("recover", adopt_epoch())
#endif
    fi;
    d_step { finish() }
  }
  od
}

active proctype Observer() {
  do
  :: d_step { check_state(); i = 0; j = 0; index = 0; set = 0 }
  od
}
