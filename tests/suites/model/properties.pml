/* What must always hold, in each recovery epoch. The first five are the paper's figure 3. */

mtype = {
  ELECTION_SAFETY,        /* a term has at most one leader */
  LEADER_APPEND_ONLY,     /* a leader never removes or changes an entry of its log */
  LOG_MATCHING,           /* logs with the same term at an index are equal up to there */
  LEADER_COMPLETENESS,    /* a leader has all entries that were committed in earlier terms */
  STATE_MACHINE_SAFETY,   /* all servers apply the same entry at an index */
  NOTHING_LOST,           /* in each majority of members that keep their data, one has each committed entry */
  MEMBERS_KEEP_DATA,      /* no member discards its data because of a VACATE */
  READS_ARE_CURRENT,      /* a read index covers all committed entries */
  ALL
}

#define check(property, holds) \
  when ((PROPERTY == ALL || PROPERTY == property) && !(holds)) printf("violated "); printf(#property); printf("\n"); assert(false) done

Log committed[EPOCHS];   /* what any server has applied; no decision of a server reads it */

inline apply_committed() {
  for (n : 1 .. my.commit_index) {
    when (n > committed[my.epoch].last_index)
      committed[my.epoch].at[n] = my.log.at[n];
      committed[my.epoch].last_index = n;
      note_committed(my.log.at[n - 1], my.log.at[n])
    done;
    check(STATE_MACHINE_SAFETY, committed[my.epoch].at[n] == my.log.at[n])
  }
}

hidden byte other, later_slot, each_epoch, lacking;

inline check_state() {
  for (i : 0 .. INSTANCES - 1) {
    for (other : i + 1 .. INSTANCES - 1) {
      for (n : 1 .. server[i].log.last_index) {
        when (server[i].epoch == server[other].epoch && term_at(server[i].log, n) == term_at(server[other].log, n))
          check(LOG_MATCHING, server[i].log.at[n] == server[other].log.at[n] && server[i].log.at[n - 1] == server[other].log.at[n - 1])
        done
      }
    }
  }
  for (s : 0 .. EPOCHS * TERMS - 1) {
    for (later_slot : s + 1 .. EPOCHS * TERMS - 1) {
      when (s / TERMS == later_slot / TERMS && leadership[later_slot].sent.at[0])
        for (n : 1 .. leadership[s].leader_commit) {
          check(LEADER_COMPLETENESS, leadership[later_slot].sent.at[n] == leadership[s].sent.at[n])
        }
      done
    }
  }
  /* The members that keep their data, but lack a committed entry, are no majority. */
  for (each_epoch : 0 .. EPOCHS - 1) {
    for (n : 1 .. committed[each_epoch].last_index) {
      collect(lacking, has(last(committed[each_epoch]), i) && !has(lost, i) && server[i].log.at[n] != committed[each_epoch].at[n]);
      check(NOTHING_LOST, 2 * size(lacking) <= size(names(last(committed[each_epoch]))))
    }
  }
}
