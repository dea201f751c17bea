/* Applies small writes to the store. raftudp/core/store has the Python code that does the same. */

#include "native.h"

#include <string.h>

enum {
    REVISION_BYTES = 8,
    MODIFIED_AT = 8, CREATED_AT = 16, VERSION_AT = 24, LEASE_AT = 32, /* in a long record */
    OUTCOME_BITS = 4          /* below the revision of a result; 0 is Outcome.DONE */
};

/* Work, in the unit of core/store/work.py: for a part, and for each call of the Python code. */
enum { PART_WORK = 2, CALL_WORK = 6 };

enum attribute {
    BY_CLIENT, MOVE_SESSION_TO_END, RESULTS_COUNT, OPENED_AT, FIRST_INCOMPLETE, RESULTS,
    LOWER_BOUNDS, BLOCKS, SIZE_BYTES, COUNT_NEW_KEY,
    KEYS, RECORDS, BLOCK_CHANGES, BLOCK_BYTES, OPEN_BYTES, COMPLETE_BLOCK, CHANGES,
    PREVIOUS, HISTORY, TTLS, LONG_HEADS_BYTES,
    STORE, CHANGED_AT, PUT, DELETE, KEEP_RECEIPT, ATTRIBUTE_COUNT
};
static const char *const ATTRIBUTES[ATTRIBUTE_COUNT] = {
    "by_client", "move_to_end", "results_count", "opened_at", "first_incomplete", "results",
    "lower_bounds", "blocks", "size_bytes", "count_new_key",
    "keys", "records", "block_changes", "block_bytes", "open_bytes", "complete_block", "changes",
    "previous", "history", "ttls", "long_heads_bytes",
    "store", "changed_at", "put", "delete", "keep_receipt",
};

typedef struct {
    PyObject_HEAD
    PyObject *names[ATTRIBUTE_COUNT];
    PyObject *receipt_class, *no_failure; /* Receipt and Failure.NONE */
} WriteApplier;

/* What the writes of one call have in common. References are owned. */
typedef struct {
    PyObject **names;
    const WriteApplier *applier;
    PyObject *sessions, *executor; /* borrowed */
    PyObject *key_value_store, *records, *history;
    PyObject *by_client, *lower_bounds, *blocks, *changed_keys, *changed_records, *previous_records;
    PyObject *ttls, *ttl_bounds, *ttl_blocks; /* the keys that have a time to live */
    uint64_t block_changes, block_bytes, open_bytes; /* of the history */
    uint64_t results_count, outstanding_maximum, results_maximum;
    int64_t grown_bytes; /* how much larger the records became by new values of old keys */
    int64_t grown_heads_bytes; /* the same for their heads, also of new keys */
    long long offset;    /* from a log index to its revision; -1 if versions are not counted */
    int only_puts;       /* other commands have other rules at the log's feature level */
    uint64_t changed_at; /* the log index of the current revision */
    long long work;
} Store;

/* The key of a write in the store. */
typedef struct {
    Py_ssize_t position;      /* of its block */
    PyObject *block;          /* borrowed */
    PyObject *key, *before;   /* owned; `before` is its record, or NULL if it is absent */
} Target;

enum applied { FAILED = -1, NOT_ORDINARY = 0, APPLIED = 1 };

/* ---- attributes of Python objects */

static int get_number(PyObject *object, PyObject *name, uint64_t *number)
{
    PyObject *value = PyObject_GetAttr(object, name);
    if (value == NULL)
        return 0;
    *number = PyLong_AsUnsignedLongLong(value);
    Py_DECREF(value);
    return !PyErr_Occurred();
}

/* Takes over `value`, which may be NULL. */
static int set_attribute(PyObject *object, PyObject *name, PyObject *value)
{
    int is_set = value != NULL && PyObject_SetAttr(object, name, value) == 0;
    Py_XDECREF(value);
    return is_set;
}

static int call(PyObject *object, PyObject *method, PyObject *first, PyObject *second)
{
    PyObject *result = PyObject_CallMethodObjArgs(object, method, first, second, NULL);
    Py_XDECREF(result);
    return result != NULL;
}

/* ---- sessions */

static int read_entry(PyObject *entry, PyObject *kind, SmallWrite *write)
{
    return PyTuple_Check(entry) && PyTuple_Size(entry) == 3 && PyTuple_GetItem(entry, 1) == kind
        && read_small_write(PyTuple_GetItem(entry, 2), write);
}

/* Return the client ID, `opened_at` and the sequence number. */
static PyObject *key_of(const SmallWrite *write)
{
    return tuple_of(3, PyBytes_FromStringAndSize(write->client_id, CLIENT_BYTES),
                    PyLong_FromUnsignedLongLong(write->opened_at),
                    PyLong_FromUnsignedLongLong(write->sequence));
}

/* Drop the results from `first` to below `end`, because the client has them. */
static int drop_results(Store *store, PyObject *results, uint64_t first, uint64_t end)
{
    for (uint64_t sequence = first; sequence < end; sequence++) {
        PyObject *number = PyLong_FromUnsignedLongLong(sequence);
        int is_there = number == NULL ? -1 : PyDict_Contains(results, number);
        if (is_there == 1) {
            is_there = PyDict_DelItem(results, number);
            store->results_count--;
        }
        Py_XDECREF(number);
        if (is_there < 0)
            return 0;
    }
    return 1;
}

/* Record the write in its session. Returns NOT_ORDINARY, and changes nothing, if it is not new. */
static enum applied record_result(Store *store, PyObject *session, PyObject *client_id,
                                  const SmallWrite *write, uint64_t index)
{
    uint64_t opened_at, first;
    if (!get_number(session, store->names[OPENED_AT], &opened_at)
        || !get_number(session, store->names[FIRST_INCOMPLETE], &first))
        return FAILED;
    if (opened_at != write->opened_at || write->first_incomplete < first
        || write->sequence - write->first_incomplete >= store->outstanding_maximum
        || store->results_count >= store->results_maximum)
        return NOT_ORDINARY;
    PyObject *results = PyObject_GetAttr(session, store->names[RESULTS]);
    PyObject *sequence = PyLong_FromUnsignedLongLong(write->sequence), *result = NULL;
    int is_known = results == NULL || sequence == NULL ? -1 : PyDict_Contains(results, sequence);
    enum applied applied = is_known < 0 ? FAILED : is_known ? NOT_ORDINARY : APPLIED;
    if (applied == APPLIED && !call(store->by_client, store->names[MOVE_SESSION_TO_END], client_id, NULL))
        applied = FAILED;
    if (applied == APPLIED && write->first_incomplete > first) {
        uint64_t end = first + store->outstanding_maximum;
        end = write->first_incomplete < end ? write->first_incomplete : end;
        if (!drop_results(store, results, first, end)
            || !set_attribute(session, store->names[FIRST_INCOMPLETE],
                              PyLong_FromUnsignedLongLong(write->first_incomplete)))
            applied = FAILED;
    }
    if (applied == APPLIED) {
        result = PyLong_FromUnsignedLongLong(index << OUTCOME_BITS);
        if (result == NULL || PyDict_SetItem(results, sequence, result) < 0)
            applied = FAILED;
        else
            store->results_count++;
    }
    Py_XDECREF(result);
    Py_XDECREF(sequence);
    Py_XDECREF(results);
    return applied;
}

/* ---- keys */

/* The position of the block with this key: the last one whose lower bound is not above it. */
static Py_ssize_t position_of(PyObject *lower_bounds, Bytes key)
{
    Py_ssize_t low = 0, high = PyList_Size(lower_bounds);
    while (low < high) {
        Py_ssize_t middle = low + (high - low) / 2;
        PyObject *bound = PyList_GetItem(lower_bounds, middle);
        Py_ssize_t size = PyBytes_Size(bound);
        if (size < 0)
            return -1;
        if (compare_bytes((Bytes){PyBytes_AsString(bound), size}, key) > 0)
            high = middle;
        else
            low = middle + 1;
    }
    return low - 1;
}

/* Find a key. Returns 0 with an exception. Call `release_target` in any case. */
static int find_target(const Store *store, Bytes key, Target *target)
{
    *target = (Target){.position = position_of(store->lower_bounds, key)};
    /* PyList_GetItem sets IndexError, also for -1 */
    target->block = PyErr_Occurred() ? NULL : PyList_GetItem(store->blocks, target->position);
    if (target->block == NULL || (target->key = PyBytes_FromStringAndSize(key.data, key.size)) == NULL)
        return 0;
    PyObject *record = target->before = Py_XNewRef(PyDict_GetItemWithError(target->block, target->key));
    if (record != NULL && (!PyBytes_Check(record)
        || PyBytes_Size(record) < head_bytes(PyBytes_AsString(record), PyBytes_Size(record))))
        PyErr_SetString(PyExc_TypeError, "not the record of a key");
    return !PyErr_Occurred();
}

static void release_target(Target *target)
{
    Py_XDECREF(target->key);
    Py_XDECREF(target->before);
}

/* A number of a record. All are 0 if the key is absent. */
static uint64_t number_of(PyObject *record, int target)
{
    if (record == NULL)
        return 0;
    const unsigned char *data = (const unsigned char *)PyBytes_AsString(record);
    int is_long = data[0] & LONG_FLAG;
    switch (target) {
    case VERSION_TARGET: return is_long ? read_big_endian(data + VERSION_AT, 8) : 1;
    case CREATE_TARGET: return read_big_endian(is_long ? data + CREATED_AT : data, 8);
    case MOD_TARGET: return read_big_endian(is_long ? data + MODIFIED_AT : data, 8);
    case LEASE_TARGET: return is_long ? read_big_endian(data + LEASE_AT, 8) : 0;
    default: return 1; /* EXISTS_TARGET */
    }
}

/* Whether a comparison is true for a record, which is NULL if the key is absent. */
static int holds_for(const WritePart *compare, PyObject *record)
{
    int order;
    if (compare->target != VALUE_TARGET) {
        uint64_t number = number_of(record, compare->target);
        int is_negative = compare->target == LEASE_TARGET && number > INT64_MAX;
        order = is_negative || number < compare->number ? -1 : number > compare->number;
    } else if (record == NULL) {
        return 0;
    } else {
        const char *data = PyBytes_AsString(record);
        Py_ssize_t size = PyBytes_Size(record), head = head_bytes(data, size);
        order = compare_bytes((Bytes){data + head, size - head}, compare->value);
    }
    switch (compare->relation) {
    case EQUAL: return order == 0;
    case GREATER: return order > 0;
    case LESS: return order < 0;
    default: return order != 0;
    }
}

/* Whether the key has a lease or a time to live, which a put would end. -1 with an exception. */
static int expires(const Store *store, Bytes key, const Target *target)
{
    if (number_of(target->before, LEASE_TARGET))
        return 1;
    Py_ssize_t position = position_of(store->ttl_bounds, key);
    PyObject *block = PyErr_Occurred() ? NULL : PyList_GetItem(store->ttl_blocks, position);
    Py_ssize_t size = block == NULL ? -1 : PyDict_Size(block);
    return size <= 0 ? (int)size : PyDict_Contains(block, target->key);
}

/* Return the record of a write, as `KeyValueStore.put` makes it. */
static PyObject *record_of(Store *store, const WritePart *put, PyObject *before, uint64_t index)
{
    int is_long = store->offset > 0 || (store->offset == 0 && before != NULL);
    Py_ssize_t head_bytes = is_long ? LONG_HEAD_BYTES : REVISION_BYTES;
    PyObject *record = PyBytes_FromStringAndSize(NULL, head_bytes + put->value.size);
    if (record == NULL)
        return NULL;
    unsigned char *data = (unsigned char *)PyBytes_AsString(record);
    write_big_endian(data, index, REVISION_BYTES);
    memcpy(data + head_bytes, put->value.data, (size_t)put->value.size);
    if (!is_long)
        return record;
    uint64_t revision = index + (uint64_t)store->offset, version = number_of(before, VERSION_TARGET);
    uint64_t created = before == NULL ? revision : number_of(before, CREATE_TARGET);
    if (before == NULL || !(PyBytes_AsString(before)[0] & LONG_FLAG))
        store->grown_heads_bytes += LONG_HEAD_BYTES - REVISION_BYTES;
    data[0] |= LONG_FLAG;
    write_big_endian(data + MODIFIED_AT, revision, 8);
    write_big_endian(data + CREATED_AT, created, 8);
    write_big_endian(data + VERSION_AT, version + 1, 8);
    write_big_endian(data + LEASE_AT, 0, 8);
    return record;
}

/* Get the lists of the history's current block. */
static int take_lists(Store *store)
{
    Py_XDECREF(store->changed_keys);
    Py_XDECREF(store->changed_records);
    Py_XDECREF(store->previous_records);
    store->previous_records = PyObject_GetAttr(store->history, store->names[PREVIOUS]);
    store->changed_keys = PyObject_GetAttr(store->history, store->names[KEYS]);
    store->changed_records = PyObject_GetAttr(store->history, store->names[RECORDS]);
    return store->changed_keys != NULL && store->changed_records != NULL
        && store->previous_records != NULL
        && get_number(store->history, store->names[OPEN_BYTES], &store->open_bytes);
}

static int save_open_bytes(Store *store)
{
    return set_attribute(store->history, store->names[OPEN_BYTES],
                         PyLong_FromUnsignedLongLong(store->open_bytes));
}

static int add_to(PyObject *object, PyObject *name, int64_t summand)
{
    uint64_t number;
    return summand == 0
        || (get_number(object, name, &number)
            && set_attribute(object, name, PyLong_FromLongLong((int64_t)number + summand)));
}

/* Write back what was counted here, so that the Python code sees a consistent store. */
static int save_counts(Store *store)
{
    int64_t grown_bytes = store->grown_bytes, grown_heads_bytes = store->grown_heads_bytes;
    store->grown_bytes = store->grown_heads_bytes = 0;
    return set_attribute(store->sessions, store->names[RESULTS_COUNT],
                         PyLong_FromUnsignedLongLong(store->results_count))
        && set_attribute(store->key_value_store, store->names[CHANGED_AT],
                         PyLong_FromUnsignedLongLong(store->changed_at))
        && save_open_bytes(store)
        && add_to(store->records, store->names[SIZE_BYTES], grown_bytes)
        && add_to(store->key_value_store, store->names[LONG_HEADS_BYTES], grown_heads_bytes);
}

static int count_new_key(Store *store, Py_ssize_t position, Py_ssize_t size_bytes)
{
    PyObject *place = PyLong_FromSsize_t(position), *size = PyLong_FromSsize_t(size_bytes);
    int is_done = place != NULL && size != NULL
        && call(store->records, store->names[COUNT_NEW_KEY], place, size);
    Py_XDECREF(place);
    Py_XDECREF(size);
    return is_done;
}

/* Give the key its new value, and add the change to the history. Returns 0 with an exception. */
static int store_value(Store *store, const WritePart *put, const Target *target, uint64_t index)
{
    PyObject *before = target->before, *key = target->key;
    PyObject *previous = before ? Py_NewRef(before) : PyBytes_FromStringAndSize("", 0);
    PyObject *record = previous == NULL ? NULL : record_of(store, put, before, index);
    int is_done = record != NULL && PyDict_SetItem(target->block, key, record) == 0
        && PyList_Append(store->changed_keys, key) == 0
        && PyList_Append(store->changed_records, record) == 0
        && PyList_Append(store->previous_records, previous) == 0;
    if (is_done && before != NULL)
        store->grown_bytes += PyBytes_Size(record) - PyBytes_Size(before);
    else if (is_done)
        is_done = count_new_key(store, target->position, put->key.size + PyBytes_Size(record));
    if (is_done)
        store->open_bytes += (uint64_t)(put->key.size + PyBytes_Size(record) + PyBytes_Size(previous));
    Py_XDECREF(previous);
    Py_XDECREF(record);
    if (is_done && ((uint64_t)PyList_Size(store->changed_keys) >= store->block_changes
                    || store->open_bytes >= store->block_bytes))
        is_done = save_open_bytes(store)
            && call(store->history, store->names[COMPLETE_BLOCK], NULL, NULL) && take_lists(store);
    return is_done;
}

/* Let `KeyValueStore.put` or `delete` make a change. They also keep the leases and the times to live.
   Returns 0 with an exception. */
static int change_in_python(Store *store, const WritePart *step, PyObject *key, uint64_t index)
{
    PyObject *value = NULL, *number = PyLong_FromUnsignedLongLong(index), *result = NULL;
    if (number != NULL && save_counts(store)) {
        PyObject *keys = store->key_value_store;
        if (step->kind == DELETE_RANGE)
            result = PyObject_CallMethodObjArgs(keys, store->names[DELETE], key, number, NULL);
        else if ((value = PyBytes_FromStringAndSize(step->value.data, step->value.size)) != NULL)
            result = PyObject_CallMethodObjArgs(keys, store->names[PUT], key, value, number, NULL);
    }
    int is_done = result != NULL && take_lists(store);
    store->work += CALL_WORK;
    Py_XDECREF(value);
    Py_XDECREF(number);
    Py_XDECREF(result);
    return is_done;
}

/* Put or delete a key. Returns whether that changed it, or -1 with an exception. */
static int execute_step(Store *store, const WritePart *step, uint64_t index)
{
    Target target;
    int changes = find_target(store, step->key, &target)
        ? step->kind == PUT_KEY || target.before != NULL : -1;
    if (changes == 1) {
        int needs_python = step->kind == DELETE_RANGE ? 1 : expires(store, step->key, &target);
        if (needs_python < 0 || !(needs_python ? change_in_python(store, step, target.key, index)
                                               : store_value(store, step, &target, index)))
            changes = -1;
        store->changed_at = index;
    }
    release_target(&target);
    return changes;
}

/* ---- one write */

/* The steps that a write executes. */
typedef struct {
    int succeeded, count;
    const WritePart *steps;
    int has_changed[SMALL_WRITE_PARTS];
} Branch;

/* Make the comparisons. It changes nothing. The Python code gets all that can end with an error or
   with another outcome than DONE, and all whose answer has keys. */
static enum applied choose_branch(const Store *store, const SmallWrite *write, Branch *branch)
{
    int holds = 1;
    for (int i = 0; holds == 1 && i < write->compares; i++) {
        const WritePart *compare = &write->parts[i];
        Target target;
        holds = find_target(store, compare->key, &target) ? holds_for(compare, target.before) : -1;
        release_target(&target);
    }
    if (holds < 0)
        return FAILED;
    branch->succeeded = holds;
    branch->steps = write->parts + write->compares + (holds ? 0 : write->success);
    branch->count = holds ? write->success : write->failure;
    for (int i = 0; i < branch->count; i++) {
        const WritePart *step = &branch->steps[i];
        int has_lease = step->kind == PUT_KEY && step->number != 0;
        if (step->kind == RANGE || has_lease)
            return NOT_ORDINARY;
    }
    return holds || write->code == TXN_CODE ? APPLIED : NOT_ORDINARY;
}

static PyObject *revision_at(const Store *store, uint64_t index)
{
    return PyLong_FromUnsignedLongLong(index + (uint64_t)Py_MAX(store->offset, 0));
}

/* Give the executor the receipt of one of etcd's transactions, and return it. `before` is the log
   index of the revision before it. */
static PyObject *keep_receipt(Store *store, const Branch *branch, uint64_t before, uint64_t index)
{
    PyObject *changes = PyTuple_New(branch->count), *deleted = PyTuple_New(branch->count);
    for (int i = 0, total = 0; changes != NULL && deleted != NULL && i < branch->count; i++) {
        int is_deleted = branch->has_changed[i] && branch->steps[i].kind == DELETE_RANGE;
        total += branch->has_changed[i];
        PyTuple_SetItem(changes, i, PyLong_FromLong(total)); /* small numbers need no memory */
        PyTuple_SetItem(deleted, i, PyLong_FromLong(is_deleted));
    }
    PyObject *receipt = instance_of(
        store->applier->receipt_class, 6, Py_NewRef(store->applier->no_failure),
        revision_at(store, before), revision_at(store, store->changed_at),
        tuple_of(1, PyBool_FromLong(branch->succeeded)), changes, deleted);
    PyObject *number = receipt == NULL ? NULL : PyLong_FromUnsignedLongLong(index);
    if (number == NULL || !call(store->executor, store->names[KEEP_RECEIPT], number, receipt))
        Py_CLEAR(receipt);
    Py_XDECREF(number);
    store->work += CALL_WORK;
    return receipt;
}

/* Execute the steps. Append an `AppliedWrite` to `applied`, if that is a list. Returns 0 with an
   exception. */
static int execute(Store *store, const SmallWrite *write, Branch *branch, uint64_t index,
                   PyObject *applied)
{
    uint64_t before = store->changed_at;
    for (int i = 0; i < branch->count; i++) {
        if ((branch->has_changed[i] = execute_step(store, &branch->steps[i], index)) < 0)
            return 0;
    }
    store->work += PART_WORK * count_parts(write);
    PyObject *receipt = write->code == TXN_CODE ? keep_receipt(store, branch, before, index)
                                                : Py_NewRef(Py_None);
    int is_done = receipt != NULL;
    if (is_done && PyList_Check(applied)) {
        PyObject *result = tuple_of(3, key_of(write), revision_at(store, store->changed_at),
                                    Py_NewRef(receipt));
        is_done = result != NULL && PyList_Append(applied, result) == 0;
        Py_XDECREF(result);
    }
    Py_XDECREF(receipt);
    return is_done;
}

/* Apply an entry at `index` if it is a new small write in an open session. */
static enum applied apply_entry(Store *store, PyObject *entry, PyObject *kind, uint64_t index,
                                PyObject *applied)
{
    SmallWrite write;
    if (!read_entry(entry, kind, &write) || (store->only_puts && !is_put(&write))
        || (write.code == PLAIN_PUT_CODE && store->offset < 0))
        return NOT_ORDINARY;
    PyObject *client_id = PyBytes_FromStringAndSize(write.client_id, CLIENT_BYTES);
    if (client_id == NULL)
        return FAILED;
    PyObject *session = Py_XNewRef(PyDict_GetItemWithError(store->by_client, client_id));
    enum applied result = PyErr_Occurred() ? FAILED : NOT_ORDINARY;
    Branch branch;
    if (session != NULL)
        result = choose_branch(store, &write, &branch);
    if (result == APPLIED)
        result = record_result(store, session, client_id, &write, index);
    if (result == APPLIED && !execute(store, &write, &branch, index, applied))
        result = FAILED;
    Py_XDECREF(session);
    Py_DECREF(client_id);
    return result;
}

/* ---- a batch */

static int open_store(Store *store)
{
    store->key_value_store = PyObject_GetAttr(store->executor, store->names[STORE]);
    if (store->key_value_store == NULL
        || !get_number(store->key_value_store, store->names[CHANGED_AT], &store->changed_at))
        return 0;
    PyObject *ttls = PyObject_GetAttr(store->key_value_store, store->names[TTLS]);
    store->ttls = ttls == NULL ? NULL : PyObject_GetAttr(ttls, store->names[RECORDS]);
    Py_XDECREF(ttls);
    if (store->ttls == NULL
        || !(store->records = PyObject_GetAttr(store->key_value_store, store->names[RECORDS])))
        return 0;
    PyObject *history = PyObject_GetAttr(store->key_value_store, store->names[HISTORY]);
    store->history = history == NULL ? NULL : PyObject_GetAttr(history, store->names[CHANGES]);
    Py_XDECREF(history);
    if (store->history == NULL)
        return 0;
    store->by_client = PyObject_GetAttr(store->sessions, store->names[BY_CLIENT]);
    store->lower_bounds = PyObject_GetAttr(store->records, store->names[LOWER_BOUNDS]);
    store->blocks = PyObject_GetAttr(store->records, store->names[BLOCKS]);
    store->ttl_bounds = PyObject_GetAttr(store->ttls, store->names[LOWER_BOUNDS]);
    store->ttl_blocks = PyObject_GetAttr(store->ttls, store->names[BLOCKS]);
    if (store->by_client == NULL || store->lower_bounds == NULL || store->blocks == NULL
        || store->ttl_bounds == NULL || store->ttl_blocks == NULL
        || !take_lists(store)
        || !get_number(store->sessions, store->names[RESULTS_COUNT], &store->results_count)
        || !get_number(store->history, store->names[BLOCK_CHANGES], &store->block_changes)
        || !get_number(store->history, store->names[BLOCK_BYTES], &store->block_bytes))
        return 0;
    if (!PyDict_Check(store->by_client) || !PyList_Check(store->lower_bounds)
        || !PyList_Check(store->blocks) || !PyList_Check(store->ttl_bounds)
        || !PyList_Check(store->ttl_blocks)) {
        PyErr_SetString(PyExc_TypeError, "the store has other types");
        return 0;
    }
    return 1;
}

static void release_store(Store *store)
{
    Py_XDECREF(store->key_value_store);
    Py_XDECREF(store->records);
    Py_XDECREF(store->history);
    Py_XDECREF(store->ttls);
    Py_XDECREF(store->previous_records);
    Py_XDECREF(store->by_client);
    Py_XDECREF(store->lower_bounds);
    Py_XDECREF(store->blocks);
    Py_XDECREF(store->ttl_bounds);
    Py_XDECREF(store->ttl_blocks);
    Py_XDECREF(store->changed_keys);
    Py_XDECREF(store->changed_records);
}

/* apply(...) -> how many entries from `position` on were applied, and the work. _native.pyi has the
   arguments. After an exception the store must not be used again. */
static PyObject *applier_apply(PyObject *self, PyObject *arguments)
{
    Store store = {.names = ((WriteApplier *)self)->names, .applier = (WriteApplier *)self};
    PyObject *entries, *kind, *applied;
    unsigned long long outstanding_maximum, results_maximum, index;
    Py_ssize_t position, count = 0;
    long long allowance;
    if (!PyArg_ParseTuple(arguments, "OOLpKKO!nOKLO", &store.sessions, &store.executor, &store.offset,
                          &store.only_puts, &outstanding_maximum, &results_maximum, &PyList_Type,
                          &entries, &position, &kind, &index, &allowance, &applied))
        return NULL;
    if (position < 0) {
        PyErr_SetString(PyExc_IndexError, "a position can't be negative");
        return NULL;
    }
    SmallWrite first;
    if (position >= PyList_Size(entries) || !read_entry(PyList_GetItem(entries, position), kind, &first))
        return Py_BuildValue("ii", 0, 0); /* to open the store takes longer than a put */
    store.outstanding_maximum = outstanding_maximum;
    store.results_maximum = results_maximum;
    enum applied result = open_store(&store) ? APPLIED : FAILED;
    while (result == APPLIED && store.work <= allowance && position + count < PyList_Size(entries)) {
        PyObject *entry = Py_NewRef(PyList_GetItem(entries, position + count));
        result = apply_entry(&store, entry, kind, index + (uint64_t)count, applied);
        Py_DECREF(entry);
        count += result == APPLIED;
    }
    if (result != FAILED && !save_counts(&store))
        result = FAILED;
    release_store(&store);
    return result == FAILED ? NULL : Py_BuildValue("nL", count, store.work);
}

/* key_of(data) -> the key of a command, or None if it is not a small write. */
static PyObject *applier_key_of(PyObject *Py_UNUSED(self), PyObject *data)
{
    SmallWrite write;
    return read_small_write(data, &write) ? key_of(&write) : Py_NewRef(Py_None);
}

/* parts_of(data) -> the number of comparisons and steps of a small write; 0 for a put. */
static PyObject *applier_parts_of(PyObject *Py_UNUSED(self), PyObject *data)
{
    SmallWrite write;
    if (!read_small_write(data, &write))
        return PyErr_Format(PyExc_ValueError, "not a small write");
    return PyLong_FromLong(is_put(&write) ? 0 : count_parts(&write));
}

/* ---- the type */

static PyObject *applier_new(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    PyObject *receipt_class, *no_failure;
    if (!PyArg_ParseTuple(arguments, "O!O", &PyType_Type, &receipt_class, &no_failure))
        return NULL;
    if (!PyType_IsSubtype((PyTypeObject *)receipt_class, &PyTuple_Type))
        return PyErr_Format(PyExc_TypeError, "a receipt needs a class of tuples");
    PyObject *self = PyType_GenericAlloc(type, 0);
    if (self == NULL)
        return NULL;
    ((WriteApplier *)self)->receipt_class = Py_NewRef(receipt_class);
    ((WriteApplier *)self)->no_failure = Py_NewRef(no_failure);
    for (int i = 0; self != NULL && i < ATTRIBUTE_COUNT; i++) {
        PyObject *name = PyUnicode_InternFromString(ATTRIBUTES[i]);
        ((WriteApplier *)self)->names[i] = name;
        if (name == NULL)
            Py_CLEAR(self);
    }
    return self;
}

static void applier_free(PyObject *self)
{
    for (int i = 0; i < ATTRIBUTE_COUNT; i++)
        Py_XDECREF(((WriteApplier *)self)->names[i]);
    Py_XDECREF(((WriteApplier *)self)->receipt_class);
    Py_XDECREF(((WriteApplier *)self)->no_failure);
    free_instance(self);
}

static PyMethodDef applier_methods[] = {
    {"apply", applier_apply, METH_VARARGS, NULL},
    {"key_of", applier_key_of, METH_O, NULL},
    {"parts_of", applier_parts_of, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
static PyType_Slot applier_slots[] = {
    {Py_tp_new, applier_new},
    {Py_tp_dealloc, applier_free},
    {Py_tp_methods, applier_methods},
    {0, NULL},
};
PyType_Spec write_applier_spec = {
    .name = "raftudp.native._native.WriteApplier",
    .basicsize = sizeof(WriteApplier),
    .flags = Py_TPFLAGS_DEFAULT,
    .slots = applier_slots,
};
