/* Sets, entries and logs. Promela has no functions, so these are macros. */

#define INSTANCES (NAMES + SPARES)
#define EPOCHS (1 + RECOVERS)
#define me _pid
#define my server[me]
#define min(a, b) ((a) < (b) -> (a) : (b))

/* The search for a shortest run allows no hidden variables. It gets ordinary ones, and steps.pml resets them. */
#if SHORTEST
#define hidden
#endif

hidden byte i, n, s;   /* what loops count: an instance, a log index, a slot */

/* A set of instances or of names has one bit for each. */
#define only(x) (1 << (x))
#define has(set, x) (((set) >> (x)) & 1)
#define size(set) (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4) + has(set, 5))

/* `set` becomes the instances `i` that meet the condition. */
#define collect(set, condition) set = 0; for (i : 0 .. INSTANCES - 1) { set = set | (condition) << i }

/* The first instance of a name has the number of that name. The spare instances follow. */
#define name_of(x) ((x) < NAMES -> (x) : ((x) == NAMES -> SPARE_NAME_1 : SPARE_NAME_2))
#define with_name(name) (only(name) | ((name) == SPARE_NAME_1) << NAMES | ((name) == SPARE_NAME_2) << (NAMES + 1))
#define names_of(set) ((set) % only(NAMES) | has(set, NAMES) << SPARE_NAME_1 | has(set, NAMES + 1) << SPARE_NAME_2)

/* An entry is a term, and the membership that is in force after it: a set of names and a set of
 * instances. A name without an instance is vacant. A NOOP or a command repeats the membership. */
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
typedef Log { short at[LOG_SIZE]; byte last_index }
#define last(log) log.at[log.last_index]
#define term_at(log, index) term_of(log.at[index])   /* 0 after the last entry */
#define FIRST_TERM 2
#define terms_used (my.current_term - FIRST_TERM - 2 * my.epoch)

/* An `if` of Promela waits until a branch is possible. This one continues. */
#define when(condition) if :: (condition) ->
#define done ; :: else fi
