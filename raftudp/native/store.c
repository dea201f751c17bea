/* Applies ordinary writes to the store. raftudp/store has the Python code that does the same. */

#include "native.h"

#include <string.h>

enum {
    CLIENT_BYTES = 16,
    HEAD_BYTES = CLIENT_BYTES + 3 * 8 + 1 + 2, /* of a command; see encoding/records.py */
    PUT_CODE = 1,
    PLAIN_ASSIGN_CODE = 12,
    FAST_KEY_BYTES = 1024,    /* such a key is valid at every feature level */
    RECORD_BYTES = 8192,      /* for larger values, copying takes most of the time */
    REVISION_BYTES = 8,
    MODIFIED_AT = 8, CREATED_AT = 16, VERSION_AT = 24, LEASE_AT = 32, /* in a long record */
    OUTCOME_BITS = 4          /* below the revision of a result; 0 is Outcome.DONE */
};

enum attribute {
    BY_CLIENT, MOVE_SESSION_TO_END, RESULTS_COUNT, OPENED_AT, FIRST_INCOMPLETE, RESULTS,
    LOWER_BOUNDS, BLOCKS, SIZE_BYTES, COUNT_NEW_KEY,
    KEYS, RECORDS, BLOCK_CHANGES, BLOCK_BYTES, OPEN_BYTES, COMPLETE_BLOCK, CHANGES,
    PREVIOUS, HISTORY, TTLS, LONG_HEADS_BYTES, ATTRIBUTE_COUNT
};
static const char *const ATTRIBUTES[ATTRIBUTE_COUNT] = {
    "by_client", "move_to_end", "results_count", "opened_at", "first_incomplete", "results",
    "lower_bounds", "blocks", "size_bytes", "count_new_key",
    "keys", "records", "block_changes", "block_bytes", "open_bytes", "complete_block", "changes",
    "previous", "history", "ttls", "long_heads_bytes",
};

typedef struct {
    PyObject_HEAD
    PyObject *names[ATTRIBUTE_COUNT];
} PutApplier;

/* What the writes of one call have in common. References are owned. */
typedef struct {
    PyObject **names;
    PyObject *sessions, *key_value_store; /* borrowed */
    PyObject *records, *history;
    PyObject *by_client, *lower_bounds, *blocks, *changed_keys, *changed_records, *previous_records;
    PyObject *ttls, *ttl_bounds, *ttl_blocks; /* the keys that have a time to live */
    uint64_t block_changes, block_bytes, open_bytes; /* of the history */
    uint64_t results_count, outstanding_maximum, results_maximum;
    int64_t grown_bytes; /* how much larger the records became by new values of old keys */
    int64_t grown_heads_bytes; /* the same for their heads, also of new keys */
    long long offset;    /* from a log index to its revision; -1 if versions are not counted */
} Store;

/* A command, which refers to the bytes of its entry. */
typedef struct {
    const char *client_id, *key, *value;
    uint64_t opened_at, sequence, first_incomplete;
    Py_ssize_t key_bytes, value_bytes;
    int code;
} Put;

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

/* ---- one write */

/* Read a command. Returns 0 if it is not a put with a short key and a small value. */
static int read_put(PyObject *data, Put *put)
{
    if (!PyBytes_Check(data) || PyBytes_Size(data) < HEAD_BYTES)
        return 0;
    const char *at = PyBytes_AsString(data);
    const unsigned char *numbers = (const unsigned char *)at + CLIENT_BYTES;
    put->client_id = at;
    put->opened_at = read_big_endian(numbers, 8);
    put->sequence = read_big_endian(numbers + 8, 8);
    put->first_incomplete = read_big_endian(numbers + 16, 8);
    put->key = at + HEAD_BYTES;
    put->key_bytes = (Py_ssize_t)read_big_endian(numbers + 25, 2);
    put->value = put->key + put->key_bytes;
    put->value_bytes = PyBytes_Size(data) - HEAD_BYTES - put->key_bytes;
    put->code = numbers[24];
    return (put->code == PUT_CODE || put->code == PLAIN_ASSIGN_CODE)
        && put->opened_at <= INT64_MAX && put->sequence <= INT64_MAX
        && put->sequence > 0 && put->first_incomplete <= put->sequence
        && put->key_bytes <= FAST_KEY_BYTES
        && put->value_bytes >= 0 && put->value_bytes <= RECORD_BYTES - REVISION_BYTES;
}

static int read_entry(PyObject *entry, PyObject *kind, Put *put)
{
    return PyTuple_Check(entry) && PyTuple_Size(entry) == 3 && PyTuple_GetItem(entry, 1) == kind
        && read_put(PyTuple_GetItem(entry, 2), put);
}

/* Return the client ID, `opened_at` and the sequence number. */
static PyObject *key_of(const Put *put)
{
    return tuple_of(3, PyBytes_FromStringAndSize(put->client_id, CLIENT_BYTES),
                    PyLong_FromUnsignedLongLong(put->opened_at),
                    PyLong_FromUnsignedLongLong(put->sequence));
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
                                  const Put *put, uint64_t index)
{
    uint64_t opened_at, first;
    if (!get_number(session, store->names[OPENED_AT], &opened_at)
        || !get_number(session, store->names[FIRST_INCOMPLETE], &first))
        return FAILED;
    if (opened_at != put->opened_at || put->first_incomplete < first
        || put->sequence - put->first_incomplete >= store->outstanding_maximum
        || store->results_count >= store->results_maximum)
        return NOT_ORDINARY;
    PyObject *results = PyObject_GetAttr(session, store->names[RESULTS]);
    PyObject *sequence = PyLong_FromUnsignedLongLong(put->sequence), *result = NULL;
    int is_known = results == NULL || sequence == NULL ? -1 : PyDict_Contains(results, sequence);
    enum applied applied = is_known < 0 ? FAILED : is_known ? NOT_ORDINARY : APPLIED;
    if (applied == APPLIED && !call(store->by_client, store->names[MOVE_SESSION_TO_END], client_id, NULL))
        applied = FAILED;
    if (applied == APPLIED && put->first_incomplete > first) {
        uint64_t end = first + store->outstanding_maximum;
        end = put->first_incomplete < end ? put->first_incomplete : end;
        if (!drop_results(store, results, first, end)
            || !set_attribute(session, store->names[FIRST_INCOMPLETE],
                              PyLong_FromUnsignedLongLong(put->first_incomplete)))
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

/* The position of the block with this key: the last one whose lower bound is not above it. */
static Py_ssize_t position_of(PyObject *lower_bounds, const Put *put)
{
    Py_ssize_t low = 0, high = PyList_Size(lower_bounds);
    while (low < high) {
        Py_ssize_t middle = low + (high - low) / 2;
        PyObject *bound = PyList_GetItem(lower_bounds, middle);
        Py_ssize_t size = PyBytes_Size(bound);
        if (size < 0)
            return -1;
        Py_ssize_t common = size < put->key_bytes ? size : put->key_bytes;
        int order = memcmp(PyBytes_AsString(bound), put->key, (size_t)common);
        if (order > 0 || (order == 0 && size > put->key_bytes))
            high = middle;
        else
            low = middle + 1;
    }
    return low - 1;
}

/* Whether the key has a time to live, which the write would end. -1 with an exception. */
static int has_ttl(const Store *store, const Put *put)
{
    Py_ssize_t position = position_of(store->ttl_bounds, put);
    PyObject *block = position < 0 ? NULL : PyList_GetItem(store->ttl_blocks, position);
    Py_ssize_t size = block == NULL ? -1 : PyDict_Size(block);
    if (size <= 0)
        return (int)size;
    PyObject *key = PyBytes_FromStringAndSize(put->key, put->key_bytes);
    int is_there = key == NULL ? -1 : PyDict_Contains(block, key);
    Py_XDECREF(key);
    return is_there;
}

/* Find the key of a write. Its present record must be small, and have no lease. */
static enum applied find_target(const Store *store, const Put *put, Target *target)
{
    target->position = position_of(store->lower_bounds, put);
    /* PyList_GetItem sets IndexError, also for -1 */
    target->block = PyErr_Occurred() ? NULL : PyList_GetItem(store->blocks, target->position);
    if (target->block == NULL
        || (target->key = PyBytes_FromStringAndSize(put->key, put->key_bytes)) == NULL)
        return FAILED;
    target->before = Py_XNewRef(PyDict_GetItemWithError(target->block, target->key));
    if (target->before == NULL)
        return PyErr_Occurred() ? FAILED : APPLIED;
    Py_ssize_t size = PyBytes_Size(target->before);
    if (size < REVISION_BYTES || size > RECORD_BYTES)
        return size < 0 ? FAILED : NOT_ORDINARY;
    const unsigned char *data = (const unsigned char *)PyBytes_AsString(target->before);
    if (data[0] & LONG_FLAG && (size < LONG_HEAD_BYTES || read_big_endian(data + LEASE_AT, 8)))
        return NOT_ORDINARY;
    return APPLIED;
}

/* Return the record of a write, as `KeyValueStore.put` makes it. */
static PyObject *record_of(Store *store, const Put *put, PyObject *before, uint64_t index)
{
    int is_long = store->offset > 0 || (store->offset == 0 && before != NULL);
    Py_ssize_t head_bytes = is_long ? LONG_HEAD_BYTES : REVISION_BYTES;
    PyObject *record = PyBytes_FromStringAndSize(NULL, head_bytes + put->value_bytes);
    if (record == NULL)
        return NULL;
    unsigned char *data = (unsigned char *)PyBytes_AsString(record);
    write_big_endian(data, index, REVISION_BYTES);
    memcpy(data + head_bytes, put->value, (size_t)put->value_bytes);
    if (!is_long)
        return record;
    uint64_t revision = index + (uint64_t)store->offset, created = revision, version = 0;
    const unsigned char *old = before ? (const unsigned char *)PyBytes_AsString(before) : NULL;
    int was_long = old != NULL && old[0] & LONG_FLAG;
    if (old != NULL) {
        created = read_big_endian(was_long ? old + CREATED_AT : old, 8);
        version = was_long ? read_big_endian(old + VERSION_AT, 8) : 1;
    }
    if (!was_long)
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
static int store_value(Store *store, const Put *put, const Target *target, uint64_t index)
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
        is_done = count_new_key(store, target->position, put->key_bytes + PyBytes_Size(record));
    if (is_done)
        store->open_bytes += (uint64_t)(put->key_bytes + PyBytes_Size(record) + PyBytes_Size(previous));
    Py_XDECREF(previous);
    Py_XDECREF(record);
    if (is_done && ((uint64_t)PyList_Size(store->changed_keys) >= store->block_changes
                    || store->open_bytes >= store->block_bytes))
        is_done = save_open_bytes(store)
            && call(store->history, store->names[COMPLETE_BLOCK], NULL, NULL) && take_lists(store);
    return is_done;
}

/* Apply an entry at `index` if it is an ordinary write. Append its key to `applied`, if that is a
   list: (client ID, `opened_at`, sequence number). */
static enum applied apply_entry(Store *store, PyObject *entry, PyObject *kind, uint64_t index,
                                PyObject *applied)
{
    Put put;
    if (!read_entry(entry, kind, &put) || (put.code == PLAIN_ASSIGN_CODE && store->offset < 0))
        return NOT_ORDINARY;
    int expires = has_ttl(store, &put);
    if (expires)
        return expires < 0 ? FAILED : NOT_ORDINARY;
    PyObject *client_id = PyBytes_FromStringAndSize(put.client_id, CLIENT_BYTES);
    if (client_id == NULL)
        return FAILED;
    PyObject *session = Py_XNewRef(PyDict_GetItemWithError(store->by_client, client_id));
    enum applied result = PyErr_Occurred() ? FAILED : NOT_ORDINARY;
    Target target = {0};
    if (session != NULL)
        result = find_target(store, &put, &target);
    if (result == APPLIED)
        result = record_result(store, session, client_id, &put, index);
    if (result == APPLIED && !store_value(store, &put, &target, index))
        result = FAILED;
    if (result == APPLIED && PyList_Check(applied)) {
        PyObject *key = key_of(&put);
        if (key == NULL || PyList_Append(applied, key) < 0)
            result = FAILED;
        Py_XDECREF(key);
    }
    Py_XDECREF(target.key);
    Py_XDECREF(target.before);
    Py_XDECREF(session);
    Py_DECREF(client_id);
    return result;
}

/* ---- a batch */

static int open_store(Store *store)
{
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

static int add_to(PyObject *object, PyObject *name, int64_t summand)
{
    uint64_t number;
    return summand == 0
        || (get_number(object, name, &number)
            && set_attribute(object, name, PyLong_FromLongLong((int64_t)number + summand)));
}

/* Write back what was counted here. */
static int close_store(Store *store)
{
    return set_attribute(store->sessions, store->names[RESULTS_COUNT],
                         PyLong_FromUnsignedLongLong(store->results_count))
        && save_open_bytes(store)
        && add_to(store->records, store->names[SIZE_BYTES], store->grown_bytes)
        && add_to(store->key_value_store, store->names[LONG_HEADS_BYTES], store->grown_heads_bytes);
}

static void release_store(Store *store)
{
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

/* apply(sessions, store, offset, outstanding_maximum, results_maximum, entries, position,
   kind, index, applied) -> how many entries from `position` on were applied. The next one is not an
   ordinary write. After an exception the store must not be used again. */
static PyObject *applier_apply(PyObject *self, PyObject *arguments)
{
    Store store = {.names = ((PutApplier *)self)->names};
    PyObject *entries, *kind, *applied;
    unsigned long long outstanding_maximum, results_maximum, index;
    Py_ssize_t position, count = 0;
    if (!PyArg_ParseTuple(arguments, "OOLKKO!nOKO", &store.sessions, &store.key_value_store,
                          &store.offset, &outstanding_maximum, &results_maximum, &PyList_Type,
                          &entries, &position, &kind, &index, &applied))
        return NULL;
    if (position < 0) {
        PyErr_SetString(PyExc_IndexError, "a position can't be negative");
        return NULL;
    }
    Put first;
    if (position >= PyList_Size(entries) || !read_entry(PyList_GetItem(entries, position), kind, &first))
        return PyLong_FromLong(0); /* to open the store takes longer than a put */
    store.outstanding_maximum = outstanding_maximum;
    store.results_maximum = results_maximum;
    enum applied result = open_store(&store) ? APPLIED : FAILED;
    while (result == APPLIED && position + count < PyList_Size(entries)) {
        PyObject *entry = Py_NewRef(PyList_GetItem(entries, position + count));
        result = apply_entry(&store, entry, kind, index + (uint64_t)count, applied);
        Py_DECREF(entry);
        count += result == APPLIED;
    }
    if (result != FAILED && !close_store(&store))
        result = FAILED;
    release_store(&store);
    return result == FAILED ? NULL : PyLong_FromSsize_t(count);
}

/* key_of(data) -> the key of a command, or None if it is not an ordinary put. */
static PyObject *applier_key_of(PyObject *Py_UNUSED(self), PyObject *data)
{
    Put put;
    return read_put(data, &put) ? key_of(&put) : Py_NewRef(Py_None);
}

/* ---- the type */

static PyObject *applier_new(PyTypeObject *type, PyObject *Py_UNUSED(arguments),
                             PyObject *Py_UNUSED(keywords))
{
    PyObject *self = PyType_GenericAlloc(type, 0);
    for (int i = 0; self != NULL && i < ATTRIBUTE_COUNT; i++) {
        PyObject *name = PyUnicode_InternFromString(ATTRIBUTES[i]);
        ((PutApplier *)self)->names[i] = name;
        if (name == NULL)
            Py_CLEAR(self);
    }
    return self;
}

static void applier_free(PyObject *self)
{
    for (int i = 0; i < ATTRIBUTE_COUNT; i++)
        Py_XDECREF(((PutApplier *)self)->names[i]);
    free_instance(self);
}

static PyMethodDef applier_methods[] = {
    {"apply", applier_apply, METH_VARARGS, NULL},
    {"key_of", applier_key_of, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
static PyType_Slot applier_slots[] = {
    {Py_tp_new, applier_new},
    {Py_tp_dealloc, applier_free},
    {Py_tp_methods, applier_methods},
    {0, NULL},
};
PyType_Spec put_applier_spec = {
    .name = "raftudp.native._native.PutApplier",
    .basicsize = sizeof(PutApplier),
    .flags = Py_TPFLAGS_DEFAULT,
    .slots = applier_slots,
};
