/* Sets, entries and quorums. Promela has no functions, so these are macros. */

#define INSTANCES (NAMES + SPARES)
#define EPOCHS (1 + RECOVERS)

/* A set of instances or of names has one bit for each. */
#define only(x) (1 << (x))
#define has(set, x) (((set) >> (x)) & 1)
#define size(set) (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4) + has(set, 5))

/* The first instance of a name has the number of that name. The spare instances follow. */
#define name_of(x) ((x) < NAMES -> (x) : ((x) == NAMES -> SPARE_NAME_1 : SPARE_NAME_2))
#define with_name(name) (only(name) | ((name) == SPARE_NAME_1) << NAMES | ((name) == SPARE_NAME_2) << (NAMES + 1))
#define names_of(set) ((set) % only(NAMES) | has(set, NAMES) << SPARE_NAME_1 | has(set, NAMES + 1) << SPARE_NAME_2)

/* An entry is a term, and the membership that is in force after it: a set of names and a set of
 * instances. A name without an instance is vacant. A NOOP or a command repeats the membership. */
#define Entry short
#define entry_of(term, name_set, instance_set) ((term) << 11 | (name_set) << 6 | (instance_set))
#define term_of(e) ((e) >> 11)
#define names(e) (((e) >> 6) & 31)
#define instances(e) ((e) & 63)
#define same_members(e, f) (((e) & 2047) == ((f) & 2047))
#define instance_with(e, name) (instances(e) & with_name(name))
#define is_vacant(e, name) (has(names(e), name) && !instance_with(e, name))

/* Index 0 stands for all entries with which the cluster was created and opened. A recovery adds
 * two entries and two terms, which do not count towards the bounds. */
#define LOG_SIZE (1 + ENTRIES + 2 * RECOVERS)
typedef Log { Entry at[LOG_SIZE]; byte last_index }
#define last(log) log.at[log.last_index]
#define FIRST_TERM 2
#define terms_used(x) (server[x].current_term - FIRST_TERM - server[x].epoch * (1 + RULE(RECOVERY_RAISES_TERM)))

/* Each safety rule can be left out: `spin -DWITHOUT=ONE_STEP`. */
#define RULE(name) (WITHOUT != name)
mtype = {
  NOTHING, ONE_VOTE, VOTE_ON_DISK, TERM_ON_DISK, VOTE_OF_THIS_TERM, COUNT_ONCE, COMPARE_LOGS,
  CHECK_PREVIOUS, TRUNCATE_ONLY_CONFLICTS, MATCH_VERIFIED, HINT_IS_NO_MATCH, COMMIT_VERIFIED,
  COMMIT_OWN_TERM, COUNT_DURABLE, READ_AFTER_COMMIT, READ_CONFIRMED, BY_INSTANCE, VACANT_COUNTS,
  IN_FORCE_AT_ONCE, ONLY_MEMBERS_CAMPAIGN, ONE_STEP, ONE_AT_A_TIME, OWN_TERM_FIRST, NEVER_BACK,
  LEADER_STAYS, CHECK_EPOCH, RECOVERY_RAISES_TERM
}

/* quorum.py: a majority of all members, vacant ones too. Only their instances count. */
#define quorum_size(e) ((RULE(VACANT_COUNTS) -> size(names(e)) : size(instances(e))) / 2 + 1)
#define counted(e, set) (RULE(BY_INSTANCE) -> instances(e) & (set) : names(e) & names_of(set))
#define is_quorum(e, set) (size(counted(e, set)) >= quorum_size(e))

/* Spin tries each value below `limit` that meets the condition. Without one, there is no step.
 * Random runs prefer the first option, and get further with the latest leader and entry. */
#define option(variable, limit, condition, n) :: n < limit && condition(n) -> variable = n
#define choose(v, l, c) if \
  option(v, l, c, 7) option(v, l, c, 6) option(v, l, c, 5) option(v, l, c, 4) \
  option(v, l, c, 3) option(v, l, c, 2) option(v, l, c, 1) option(v, l, c, 0) fi

/* An `if` of Promela waits until a branch is possible. This one continues. */
#define when(condition) if :: (condition) ->
#define done ; :: else fi
