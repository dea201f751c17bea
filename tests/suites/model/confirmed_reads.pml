/* A read whose client confirms the leader itself (reading.py).
 *
 * The client asks the leader and the confirmers at the same time. Its read begins, the leader answers
 * and each confirmer answers in steps of their own, with any other steps between them.
 * A read changes no server, so one read in each run is enough. */

typedef ConfirmedRead {
  byte needed_index;             /* what was committed when it began; 0 before that. Only `check` reads it */
  bit epoch;                     /* the invitation names the epoch and the term of its leader */
  byte term;
  byte confirming;               /* the instances that have confirmed them, and the leader once it has answered */
  byte answered_index;
  short answered_members         /* the leader's membership at its answer; 0 before that */
}

ConfirmedRead the_read;

/* A lost instance may come back with an old copy of its disk, and so in any of its earlier terms.
 * It checks that copy until it finds out, and then ends. */
#define is_checking_disk has(lost, me)
#define is_in_term_of_read (my.current_term == the_read.term || has(lost, me))

/* An old epoch may continue beside a new one, but only while a quorum of its members is left in it. */
hidden byte remaining;

inline begin_read() {
  the_read.epoch = my.epoch;
  the_read.term = my.current_term;
  the_read.needed_index = committed[my.epoch].last_index;

  collect(remaining, !has(lost, i) && server[i].epoch == my.epoch);
  when (my.epoch < EPOCHS - 1 && committed[EPOCHS - 1].last_index && !is_quorum(membership, remaining))
    the_read.needed_index = LOG_SIZE   /* no answer of this epoch is current */
  done;
  remaining = 0;

  /* To save states: a commit index only rises, so this answer would be current. */
  when (my.commit_index >= the_read.needed_index) forget_read() done
}

/* The leader answers at once, without a round. */
inline answer_read() {
  when (my.role == LEADER && my.epoch == the_read.epoch && my.current_term == the_read.term && has_committed_in_term)
    the_read.answered_index = my.commit_index;
    the_read.answered_members = membership;
    the_read.confirming = the_read.confirming | only(me);
    complete_read()
  done
}

inline confirm_read() {
  when (my.role != LEADER || my.epoch != the_read.epoch || my.current_term != the_read.term)   /* any but its leader */
    when (!is_checking_disk && my.epoch == the_read.epoch && is_in_term_of_read)
      the_read.confirming = the_read.confirming | only(me);
      complete_read()
    done
  done
}

/* The client uses the answer only if the confirmers are a quorum with the leader. */
inline complete_read() {
  when (the_read.answered_members && is_quorum(the_read.answered_members, the_read.confirming))
    note(CONFIRMED_READ, true);
    check(READS_ARE_CURRENT, the_read.answered_index >= the_read.needed_index);
    forget_read()
  done
}

inline forget_read() {
  the_read.needed_index = 0; the_read.epoch = 0; the_read.term = 0; the_read.confirming = 0;
  the_read.answered_index = 0; the_read.answered_members = 0
}
