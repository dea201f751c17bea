/* What can happen next, within the bounds that spin.py sets. Spin tries every order of these steps. */

/* The arguments of a step. They are 0 between steps, so they add no states. */
byte chosen_server, chosen_slot, chosen_name, chosen_index, chosen_commit;

/* To save time, a search skips some steps that would change nothing. */
#define matters(condition) (TRIES_ALL && seldom(2) || (condition))

#define has_room (my.log.last_index < ENTRIES + 2 * my.epoch)
#define has_started(x) (TWINS || !(with_name(name_of(x)) & (only(x) - 1) & ~lost))
#define may_change_now (my.role == LEADER && has_room && persisted_index == my.log.last_index && matters(may_change))

/* Spin tries each value that meets the condition of the choice. Without one, there is no step.
 * Random runs prefer the first option, and get further with the latest leader and entry. */
#define any(choice) if :: choice(7) :: choice(6) :: choice(5) :: choice(4) :: choice(3) :: choice(2) :: choice(1) :: choice(0) fi

inline asking_candidate(x) {
  x < INSTANCES && server[x].role == CANDIDATE && my.role != EMPTY && x != me &&
  instance_with(last(server[x].log), name_of(me)) && matters(server[x].current_term >= my.current_term + my.has_voted)
  -> chosen_server = x
}

inline server_with_higher_term(x) {
  x < INSTANCES && server[x].current_term > my.current_term && my.role != EMPTY && server[x].epoch == my.epoch
  -> chosen_server = x
}

inline sending_leader(x) {
  x < EPOCHS * TERMS && has(leadership[x].followers, me) && has_started(me) && !has(lost, me) &&
  matters(term_of(last(leadership[x].sent)) >= my.current_term)
  -> chosen_slot = x
}

inline sent_index(x) {
  x == 0 || x < LOG_SIZE && x <= leadership[chosen_slot].sent.last_index && my.role != EMPTY &&
  matters(term_at(my.log, x - 1) == term_at(leadership[chosen_slot].sent, x - 1) &&
          (term_at(my.log, x) != term_at(leadership[chosen_slot].sent, x) || FOLLOWERS_COMMIT))
  -> chosen_index = x
}

inline sent_commit_index(x) {
  x < LOG_SIZE && x <= leadership[chosen_slot].leader_commit -> chosen_commit = x
}

inline uncommitted_index(x) {
  x < LOG_SIZE && my.role == LEADER && x > my.commit_index && x <= my.log.last_index &&
  matters(term_at(my.log, x) == my.current_term)
  -> chosen_index = x
}

inline waiting_newcomer(x) {
  x < INSTANCES && may_change_now && has_started(x) && !has(membership, x) -> chosen_server = x
}

inline removable_name(x) {
  x < NAMES && has(REMOVABLE, x) && may_change_now && has(names(membership), x) -> chosen_name = x
}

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
  send_entries()
}

inline reset_temporaries() {
#if SHORTEST
  i = 0; n = 0; s = 0; candidate_last_term = 0; my_last_term = 0; is_up_to_date = 0; leader_term = 0;
  new_entry = 0; receivers = 0; copies = 0; new_commit = 0; answering = 0; durable_index = 0;
  proposed = 0; in_log = 0; healthy = 0; predecessor = 0; is_ready = 0; last_with_me = 0;
  other = 0; later_slot = 0; each_epoch = 0; lacking = 0;
#endif
  skip
}

#define step(name, action) d_step { show_step(name); action; skip }

active [INSTANCES] proctype Server() {
  do
  :: atomic {
    if
    :: me == 0 && !my.role -> step("create", create_cluster())
    :: (my.role == FOLLOWER || my.role == CANDIDATE) && has(CANDIDATES, me) && terms_used < TERMS - 1 && has_room && seldom(29) ->
       step("start-election", start_election())
    :: any(asking_candidate); step("request-vote", on_request_vote(server[chosen_server]))
    :: my.role == CANDIDATE -> step("count-votes", count_votes())
    :: any(server_with_higher_term); step("update-term", update_term(server[chosen_server].current_term))
    :: COMMANDS && my.role == LEADER && has_room && seldom(11) -> step("command", append_as_leader(membership, !SLOW_DISK))
    :: my.role == LEADER && persisted_index < my.log.last_index -> step("persist", persisted_index = my.log.last_index)
    :: any(sending_leader);
       any(sent_index);
#if FOLLOWERS_COMMIT
       any(sent_commit_index);
#endif
       step("append", on_append_entries(chosen_slot, chosen_index, chosen_commit))
    :: any(uncommitted_index); step("commit", on_acknowledgements(chosen_index))
    :: my.role == LEADER && seldom(7) -> step("read-index", read_index())
#if CONFIRMED_READS
    :: my.role == LEADER && !the_read.needed_index -> step("begin-read", begin_read())
    :: the_read.needed_index && !the_read.answered_members -> step("answer-read", answer_read())
    :: the_read.needed_index && !has(the_read.confirming, me) -> step("confirm-read", confirm_read())
#endif
    :: any(waiting_newcomer); step("newcomer", change_for_newcomer(chosen_server))
    :: any(removable_name); step("remove-member", remove_member(chosen_name))
    :: RESTARTS && my.current_term && seldom(53) -> step("restart", restart())
    :: size(lost) < LOSSES && my.current_term && seldom(67) -> step("lose-data", lose_data())
#if RECOVERS
    :: !committed[1].last_index && my.current_term && seldom(41) -> step("recover", adopt_epoch())
#endif
    fi;
    d_step {
      finish_step();
      show_servers();
      reset_temporaries();
      chosen_server = 0; chosen_slot = 0; chosen_name = 0; chosen_index = 0; chosen_commit = 0
    }
  }
  od
}

active proctype Observer() {
  do
  :: d_step { check_state(); reset_temporaries() }
  od
}
