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

inline check(property, holds) {
  when ((PROPERTY == ALL || PROPERTY == property) && !(holds))
    printf("violated %e\n", property);
    assert(false)
  done
}

Log committed[EPOCHS];   /* what any server has applied; no decision of a server reads it */

inline apply_committed() {
  for (i : 1 .. my.commit_index) {
    when (i > committed[my.epoch].last_index)
      committed[my.epoch].at[i] = my.log.at[i];
      committed[my.epoch].last_index = i;
      note_committed(my.log.at[i - 1], my.log.at[i])
    done;
    check(STATE_MACHINE_SAFETY, committed[my.epoch].at[i] == my.log.at[i])
  }
}

#define same_entry(n) (server[i].log.at[n] == server[j].log.at[n])

inline check_state() {
  for (i : 0 .. INSTANCES - 1) {
    for (j : i + 1 .. INSTANCES - 1) {
      for (index : 1 .. server[i].log.last_index) {
        when (server[i].epoch == server[j].epoch && term_of(server[i].log.at[index]) == term_of(server[j].log.at[index]))
          check(LOG_MATCHING, same_entry(index) && same_entry(index - 1))
        done
      }
    }
  }
  for (i : 0 .. EPOCHS * TERMS - 1) {
    for (j : i + 1 .. EPOCHS * TERMS - 1) {
      when (i / TERMS == j / TERMS && leadership[j].sent.at[0])
        for (index : 1 .. leadership[i].leader_commit) {
          check(LEADER_COMPLETENESS, leadership[j].sent.at[index] == leadership[i].sent.at[index])
        }
      done
    }
  }
  /* The members that keep their data, but lack a committed entry, are no majority. */
  for (j : 0 .. EPOCHS - 1) {
    for (index : 1 .. committed[j].last_index) {
      collect(has(last(committed[j]), i) && !has(lost, i) && server[i].log.at[index] != committed[j].at[index]);
      check(NOTHING_LOST, 2 * size(set) <= size(names(last(committed[j]))))
    }
  }
}
