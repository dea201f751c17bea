/* Raft in the order of the paper's figure 2, and then the extensions of raftudp/core/consensus/.
 *
 * Each `inline` is something that the server `me` does, and `my` is the state of that server.
 * steps.pml calls them in every possible order. README.md explains the network and the bounds.
 * A `hidden` variable is a temporary value within one step. `check` and `note` only serve the tests. */

#include "vocabulary.pml"
#include "output.pml"
#include "properties.pml"

/* ======== State */

mtype = { EMPTY, FOLLOWER, CANDIDATE, LEADER }   /* a learner is a follower that is no member */

typedef ServerState {
  /* Persistent */
  byte current_term;
  bit has_voted;                 /* `voted_for` is set */
  Log log;
  bit epoch;                     /* extension: 1 after a recovery */
  bit was_member;                /* extension: see rule 5 */
  /* Volatile */
  mtype role;
  byte commit_index;
  byte votes_granted             /* of a candidate: the votes that were sent to it */
}

/* The state of a leader, in one slot for each term of each epoch. It is also the network: each entry
 * of `sent` can reach each follower at any time, often or never, and also after the leader has died. */
typedef Leadership {
  Log sent;
  byte leader_commit;
  byte followers;
  byte match_index[INSTANCES]    /* the highest acknowledgements that were sent to the leader */
}

ServerState server[INSTANCES];
Leadership leadership[EPOCHS * TERMS];
byte leading;                    /* the slots whose leader still leads */
byte lost;                       /* the instances that have lost their data */

#define my_slot (my.epoch * TERMS + terms_used)
#define as_leader leadership[my_slot]
#define persisted_index as_leader.match_index[me]
#define membership last(my.log)  /* it is in force as soon as it is appended */

/* quorum.py: a majority of all members, vacant ones too. Only their instances count. */
#define counted(e, set) (instances(e) & (set))
#define is_quorum(e, set) (size(counted(e, set)) > size(names(e)) / 2)

/* ======== RequestVote (election.py) */

hidden byte candidate_last_term, my_last_term, is_up_to_date;

inline on_request_vote(candidate) {
  when (candidate.epoch == my.epoch && counted(last(candidate.log), only(me)))
    update_term(candidate.current_term);

    /* Section 5.4.1: the later last term wins. Only with equal terms, the longer log wins. */
    candidate_last_term = term_of(last(candidate.log));
    my_last_term = term_of(last(my.log));
    is_up_to_date = (candidate_last_term > my_last_term ||
                     candidate_last_term == my_last_term && candidate.log.last_index >= my.log.last_index);

    /* 1. Refuse an older term. 2. Vote at most once, and only for a log that is up to date. */
    when (candidate.current_term == my.current_term && !my.has_voted && is_up_to_date && my.role == FOLLOWER)
      my.has_voted = true;
      candidate.votes_granted = candidate.votes_granted | only(me)
    done
  done
}

/* ======== AppendEntries (replication.py) */

hidden byte leader_term;

/* The message has the entry at `index` and the commit index `commit`. Index 0 is a heartbeat. */
inline on_append_entries(slot, index, commit) {
  when (my.role == EMPTY) join_as_learner(slot) done;
  when (slot / TERMS == my.epoch)
    leader_term = term_of(last(leadership[slot].sent));
    update_term(leader_term);

    /* 1. Refuse an older term. */
    when (leader_term == my.current_term && my.role != LEADER)
      become_follower();

      /* 2. Refuse if the previous entry has another term, or is missing. */
      when (index == 0 || term_at(my.log, index - 1) == term_at(leadership[slot].sent, index - 1))

        /* 3. Delete a conflicting entry and all that follow it. 4. Append a new entry. */
        when (term_at(my.log, index) != term_at(leadership[slot].sent, index) && index > 0)
          note(CHANGE_UNDONE, !same_members(membership, my.log.at[index - 1]));
          truncate_after(index - 1);
          append(leadership[slot].sent.at[index])
        done;

        /* 5. Commit what the leader has committed, but only as far as this message has verified. */
        when (min(commit, index) > my.commit_index)
          my.commit_index = min(commit, index);
          apply_committed()
        done;
        acknowledge(slot, index)
      done
    done
  done
}

/* To save states, an acknowledgement is kept only if it can still commit something. */
inline acknowledge(to, matched) {
  when (has(leading, to) && matched > leadership[to].leader_commit && matched > leadership[to].match_index[me] &&
        term_at(leadership[to].sent, matched) == leader_term)
    leadership[to].match_index[me] = matched
  done
}

/* ======== Rules for servers */

/* ---- All servers (transitions.py, log.py) */

inline update_term(term) {
  when (term > my.current_term)
    become_follower();
    my.current_term = term;
    my.has_voted = false
  done
}

inline become_follower() {
  when (my.role == LEADER)
    leading = leading & ~only(my_slot);
    for (i : 0 .. INSTANCES - 1) { as_leader.match_index[i] = 0 }
  done;
  my.role = FOLLOWER;
  my.votes_granted = 0
}

inline append(entry) {
  my.log.at[my.log.last_index + 1] = entry;
  my.log.last_index++;
  my.was_member = WAITS & (my.was_member | has(membership, me))
}

inline truncate_after(kept) {
  check(LEADER_APPEND_ONLY, my.role != LEADER);
  for (n : kept + 1 .. my.log.last_index) { my.log.at[n] = 0 }
  my.log.last_index = kept
}

/* ---- Followers and candidates (election.py) */

inline start_election() {
  when (counted(membership, only(me)))
    my.role = CANDIDATE;
    my.current_term++;
    my.has_voted = true;
    my.votes_granted = only(me);
    when (instances(membership) == only(me)) count_votes() done
  done
}

inline count_votes() {
  when (is_quorum(membership, my.votes_granted))
    check(ELECTION_SAFETY, !as_leader.sent.at[0]);
    note(ELECTION_AFTER_CHANGE, !same_members(membership, my.log.at[0]));
    my.role = LEADER;
    my.votes_granted = 0;
    leading = leading | only(my_slot);
    append_as_leader(membership, true)   /* the NOOP */
  done
}

/* ---- Leaders (replication.py) */

hidden short new_entry;

inline append_as_leader(members, is_durable) {
  new_entry = entry_of(my.current_term, names(members), instances(members));
  append(new_entry);
  when (is_durable) persisted_index = my.log.last_index done
}

hidden byte receivers;

/* The leader sends its log to the members, and to newcomers whose name has no instance. */
inline send_entries() {
  for (n : 0 .. my.log.last_index) { as_leader.sent.at[n] = my.log.at[n] }
  as_leader.sent.last_index = my.log.last_index;
  as_leader.leader_commit = my.commit_index;
  find_instances_in_log();
  collect(receivers, counted(membership, only(i)) || !has(in_log, i) && !instance_with(membership, name_of(i)));
  as_leader.followers = (as_leader.followers | receivers) & ~only(me) & ~lost
}

hidden byte copies, new_commit;

/* The acknowledgements of an index arrive. If they need the leader, its own disk sets the limit. */
inline on_acknowledgements(acknowledged) {
  new_commit = acknowledged;
  collect(copies, as_leader.match_index[i] >= acknowledged);
  when (!is_quorum(membership, copies) && is_quorum(membership, copies | only(me)))
    new_commit = persisted_index
  done;
  advance_commit_index(new_commit)
}

/* Commit index N if a majority has it, and if its entry is of this term (section 5.4.2). */
inline advance_commit_index(N) {
  collect(copies, as_leader.match_index[i] >= N);
  when (N > my.commit_index && is_quorum(membership, copies) && term_at(my.log, N) == my.current_term)
    my.commit_index = N;
    as_leader.leader_commit = N;
    apply_committed();
    for (i : 0 .. INSTANCES - 1) {   /* to save states: these acknowledgements no longer matter */
      when (i != me && as_leader.match_index[i] <= N) as_leader.match_index[i] = 0 done
    }
  done
}

/* The end of each step. A leader sends its new entries. Alone, it needs no answer to commit. */
inline finish_step() {
  when (my.role == LEADER)
    when (my.log.last_index > as_leader.sent.last_index) send_entries() done;
    when (instances(membership) == only(me)) advance_commit_index(persisted_index) done
  done;
  end_if_replaced()
}

/* ======== Extensions */

/* ---- Reads (reading.py; dissertation, section 6.4) */

#define has_committed_in_term (term_at(my.log, my.commit_index) == my.current_term)

hidden byte answering;

inline find_answering() {
  collect(answering, i == me ||
          server[i].role == FOLLOWER && server[i].epoch == my.epoch && server[i].current_term == my.current_term)
}

inline read_index() {
  find_answering();
  when (has_committed_in_term && is_quorum(membership, answering))
    note(READ, true);
    check(READS_ARE_CURRENT, my.commit_index >= committed[my.epoch].last_index)
  done
}

/* ---- Crashes (transitions.py) */

hidden byte durable_index;

/* Only a leader can have entries that are not durable. */
inline restart() {
  durable_index = my.log.last_index;
  when (my.role == LEADER) durable_index = persisted_index done;
  note(LOSS_IN_RESTART, durable_index < my.log.last_index);
  become_follower();
  truncate_after(durable_index);
  my.commit_index = 0
}

/* The instance ends. The votes, entries and acknowledgements that it has sent can still arrive. */
inline lose_data() {
  become_follower();
  truncate_after(0);
  my.role = EMPTY;
  my.log.at[0] = 0; my.current_term = 0; my.commit_index = 0;
  my.has_voted = false; my.epoch = 0; my.was_member = false;
  for (s : 0 .. EPOCHS * TERMS - 1) { leadership[s].followers = leadership[s].followers & ~only(me) }
  lost = lost | only(me)
}

inline join_as_learner(leader_slot) {
  note(LEARNER, !has(last(leadership[leader_slot].sent), me));
  my.epoch = leader_slot / TERMS;
  my.log.at[0] = leadership[leader_slot].sent.at[0]
}

/* ---- Membership changes (membership_change.py). The README.md beside it has the numbered rules. */

hidden short proposed;           /* the new membership */
hidden byte in_log, healthy, predecessor, is_ready;

/* Rule 2: one change at a time, and none before an entry of this term is committed. */
#define may_change (has_committed_in_term && same_members(membership, my.log.at[my.commit_index]))

/* Rules 3 and 4 (`is_ready`) apply only with WAITS. Rule 6: the leader stays a member. */
inline change_membership() {
  when (may_change && (is_ready || !WAITS) && has(proposed, me))
    note(EARLY_CHANGE, !is_ready);
    append_as_leader(proposed, true)
  done
}

inline change_for_newcomer(newcomer) {
  find_instances_in_log();
  find_healthy();
  predecessor = instance_with(membership, name_of(newcomer));
  when (!has(in_log, newcomer) && !server[newcomer].was_member)   /* rule 5: no instance comes back */
    if
    :: (predecessor) ->   /* VACATE. Rule 1: the newcomer does not take the place yet. */
      proposed = membership & ~predecessor;
      is_ready = (is_quorum(proposed, healthy) && !has(lost, newcomer) &&
                  (server[newcomer].role == EMPTY || server[newcomer].epoch == my.epoch))
    :: else ->
      proposed = membership | entry_of(0, only(name_of(newcomer)), only(newcomer));
      if
      :: (has(names(membership), name_of(newcomer))) ->   /* FILL */
        is_ready = (is_quorum(proposed, healthy) && has(healthy, newcomer))
      :: else ->   /* ADD */
        is_ready = (names_of(instances(proposed) & healthy) == names(proposed))
      fi
    fi;
    change_membership()
  done
}

inline remove_member(name) {   /* REMOVE of a member that leaves */
  find_healthy();
  proposed = membership & ~entry_of(0, only(name), instance_with(membership, name));
  is_ready = is_quorum(proposed, healthy);
  change_membership()
}

inline find_instances_in_log() {
  in_log = 0;
  for (n : 0 .. my.log.last_index) { in_log = in_log | instances(my.log.at[n]) }
}

inline find_healthy() {
  find_answering();
  collect(healthy, has(answering, i) && server[i].log.at[my.commit_index] == my.log.at[my.commit_index])
}

hidden byte last_with_me;        /* the index of the last entry that has this instance */

/* An instance ends when its VACATE is committed, unless a recovery has made it a member again. */
inline end_if_replaced() {
  last_with_me = LOG_SIZE;
  for (n : 0 .. my.log.last_index) { when (has(my.log.at[n], me)) last_with_me = n done }
  when (last_with_me < my.commit_index && is_vacant(my.log.at[last_with_me + 1], name_of(me)))
    check(MEMBERS_KEEP_DATA, !has(last(committed[my.epoch]), me));
    lose_data()
  done
}

/* ---- Recovery (transitions.py): the surviving server is the only member of a new epoch. */

inline adopt_epoch() {
  become_follower();
  my.epoch = 1;
  my.current_term = my.current_term + 1;
  new_entry = entry_of(my.current_term, only(name_of(me)), only(me));
  append(new_entry);
  start_election()
}

#if CONFIRMED_READS
#include "confirmed_reads.pml"
#endif
#include "steps.pml"
