/* What the tests need from the model. None of it is part of the protocol. */

/* PRINTS: each step and the servers after it, for replay.py. */
#define show_step(name) when (PRINTS) printf("step "); printf(name); \
  printf(" %d %d %d %d %d %d\n", me, chosen_server, chosen_slot, chosen_name, chosen_index, chosen_commit) done

inline show_servers() {
  when (PRINTS)
    for (i : 0 .. INSTANCES - 1) {
      printf("server %d %e %d %d %d %d", i, server[i].role, server[i].epoch,
             server[i].current_term, server[i].has_voted, server[i].commit_index);
      for (n : 0 .. server[i].log.last_index) { printf(" %d", server[i].log.at[n]) }
      printf("\n")
    }
#if RANDOM
    steps++
#endif
  done
}

/* RANDOM: a random run with a fault at every other step would never commit anything. */
#if RANDOM
int steps = RANDOM;
#define seldom(period) (steps % period == 0)
#else
#define seldom(period) true
#endif

/* NOTES: what a search has reached, each event once. A hidden variable is not part of the state. */
#if NOTES
mtype = { VACATE, FILL, ADD, REMOVE, NEW_EPOCH, ADD_IN_NEW_EPOCH, CHANGE_UNDONE, ELECTION_AFTER_CHANGE,
          EARLY_CHANGE, LEARNER, READ, CONFIRMED_READ, LOSS_IN_RESTART }
hidden byte is_noted[64];

#define note(event, has_happened) \
  when (!is_noted[event] && (has_happened)) is_noted[event] = true; printf("reached "); printf(#event); printf("\n") done

inline note_committed(before, after) {
  note(VACATE, !my.epoch && names(after) == names(before) && instances(after) < instances(before));
  note(FILL, !my.epoch && names(after) == names(before) && instances(after) > instances(before));
  note(ADD, !my.epoch && names(after) > names(before));
  note(REMOVE, !my.epoch && names(after) < names(before));
  note(NEW_EPOCH, my.epoch);
  note(ADD_IN_NEW_EPOCH, my.epoch && term_of(after) == my.current_term && names(after) > names(before))
}
#else
#define note(event, has_happened) skip
inline note_committed(before, after) { skip }
#endif
