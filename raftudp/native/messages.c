/* Encodes and decodes the common messages. They are CBOR (RFC 8949); see
   raftudp/formats/wire/README.md.

   The decoders accept exactly what the Python decoders accept for these messages. They check each
   length before they read, and leave everything else to the Python code by returning NULL. */

#include "native.h"

#include <stdarg.h>
#include <string.h>

/* ---- helpers */

uint64_t read_big_endian(const unsigned char *data, int size)
{
    uint64_t value = 0;
    for (int i = 0; i < size; i++)
        value = value << 8 | data[i];
    return value;
}

void write_big_endian(unsigned char *data, uint64_t value, int size)
{
    for (int i = size - 1; i >= 0; i--, value >>= 8)
        data[i] = (unsigned char)value;
}

static PyObject *collect(int count, va_list items)
{
    PyObject *tuple = PyTuple_New(count);
    int is_complete = tuple != NULL;
    for (int i = 0; i < count; i++) {
        PyObject *item = va_arg(items, PyObject *);
        if (item == NULL)
            is_complete = 0;
        else if (tuple == NULL)
            Py_DECREF(item);
        else
            PyTuple_SetItem(tuple, i, item);
    }
    if (!is_complete)
        Py_CLEAR(tuple);
    return tuple;
}

PyObject *tuple_of(int count, ...)
{
    va_list items;
    va_start(items, count);
    PyObject *tuple = collect(count, items);
    va_end(items);
    return tuple;
}

PyObject *instance_of(PyObject *class, int count, ...)
{
    va_list items;
    va_start(items, count);
    PyObject *fields = collect(count, items);
    va_end(items);
    return instance_from(class, fields);
}

PyObject *instance_from(PyObject *class, PyObject *fields)
{
    PyObject *arguments = tuple_of(1, fields);
    if (arguments == NULL)
        return NULL;
    newfunc new_tuple = (newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new);
    PyObject *instance = new_tuple((PyTypeObject *)class, arguments, NULL);
    Py_DECREF(arguments);
    return instance;
}

/* ---- reading CBOR */

int read_head(Reader *reader, enum major major, uint64_t maximum, uint64_t *value)
{
    if (reader->at >= reader->end || *reader->at >> 5 != major)
        return 0;
    int short_value = *reader->at++ & 31;
    if (short_value < 24) {
        *value = (uint64_t)short_value;
        return *value <= maximum;
    }
    if (short_value > 27)
        return 0;
    int size = 1 << (short_value - 24);
    if (reader->end - reader->at < size)
        return 0;
    *value = read_big_endian(reader->at, size);
    reader->at += size;
    return *value <= maximum;
}

static int read_number(Reader *reader, uint64_t *value)
{
    return read_head(reader, NUMBER, INT64_MAX, value);
}

/* Read an array head with exactly this count. */
static int read_array(Reader *reader, uint64_t count)
{
    uint64_t found;
    return read_head(reader, ARRAY, count, &found) && found == count;
}

/* Return a new bytes object, or NULL: without an exception if there is no such byte string. */
static PyObject *read_bytes(Reader *reader, uint64_t minimum, uint64_t maximum)
{
    uint64_t size;
    if (!read_head(reader, BYTES, maximum, &size) || size < minimum
        || size > (uint64_t)(reader->end - reader->at))
        return NULL;
    PyObject *bytes = PyBytes_FromStringAndSize((const char *)reader->at, (Py_ssize_t)size);
    reader->at += size;
    return bytes;
}

static PyObject *read_integer(Reader *reader)
{
    uint64_t value;
    return read_number(reader, &value) ? PyLong_FromUnsignedLongLong(value) : NULL;
}

/* Read an array of up to `maximum` items. Each item takes at least a byte, so a wrong count can't
   waste memory. */
typedef PyObject *(*item_decoder)(Codec *codec, Reader *reader);
static PyObject *read_items(Codec *codec, Reader *reader, uint64_t maximum, item_decoder decode)
{
    uint64_t count;
    if (!read_head(reader, ARRAY, maximum, &count) || count > (uint64_t)(reader->end - reader->at))
        return NULL;
    PyObject *items = PyTuple_New((Py_ssize_t)count);
    for (uint64_t i = 0; items != NULL && i < count; i++) {
        PyObject *item = decode(codec, reader);
        if (item == NULL)
            Py_CLEAR(items);
        else
            PyTuple_SetItem(items, (Py_ssize_t)i, item);
    }
    return items;
}

/* ---- messages of clients */

static PyObject *decode_command(Codec *codec, Reader *reader)
{
    return read_bytes(reader, 0, codec->limits[COMMAND_BYTES]);
}

static PyObject *decode_write(Codec *codec, Reader *reader)
{
    PyObject *process = read_bytes(reader, 16, 16);
    PyObject *attempt = process == NULL ? NULL : read_integer(reader);
    PyObject *commands = attempt == NULL ? NULL : read_items(
        codec, reader, codec->limits[COMMANDS_PER_REQUEST], decode_command);
    return instance_of(codec->classes[WRITE], 3, process, attempt, commands);
}

static PyObject *decode_get(Codec *codec, Reader *reader)
{
    if (!read_array(reader, 2))
        return NULL;
    PyObject *request = read_integer(reader);
    PyObject *key = request == NULL ? NULL : read_bytes(reader, 0, codec->limits[KEY_BYTES]);
    return instance_of(codec->classes[GET_REQUEST], 2, request, key);
}

static PyObject *read_boolean(Reader *reader)
{
    if (reader->at >= reader->end || (*reader->at != FALSE_BYTE && *reader->at != TRUE_BYTE))
        return NULL;
    return PyBool_FromLong(*reader->at++ == TRUE_BYTE);
}

static PyObject *decode_read(Codec *codec, Reader *reader)
{
    PyObject *stale = read_boolean(reader);
    PyObject *gets = stale == NULL ? NULL : read_items(
        codec, reader, codec->limits[COMMANDS_PER_REQUEST], decode_get);
    return instance_of(codec->classes[READ], 2, stale, gets);
}

static PyObject *decode_write_result(Codec *codec, Reader *reader)
{
    uint64_t outcome;
    if (!read_array(reader, 3))
        return NULL;
    PyObject *sequence = read_integer(reader);
    if (sequence == NULL)
        return NULL;
    if (!read_number(reader, &outcome) || outcome >= (uint64_t)PyTuple_Size(codec->outcomes)) {
        Py_DECREF(sequence);
        return NULL;
    }
    PyObject *named = Py_NewRef(PyTuple_GetItem(codec->outcomes, (Py_ssize_t)outcome));
    return instance_of(codec->classes[WRITE_RESULT], 3, sequence, named, read_integer(reader));
}

static PyObject *decode_written(Codec *codec, Reader *reader)
{
    PyObject *client = read_bytes(reader, 16, 16);
    PyObject *results = client == NULL ? NULL : read_items(
        codec, reader, codec->limits[COMMANDS_PER_REQUEST], decode_write_result);
    return instance_of(codec->classes[WRITTEN], 2, client, results);
}

enum { NUMBERS_BYTES = 24 }; /* NUMBERS in core/store/keys/records.py */

static PyObject *decode_get_result(Codec *codec, Reader *reader)
{
    uint64_t count;
    if (!read_head(reader, ARRAY, 4, &count) || count < 3)
        return NULL;
    PyObject *request = read_integer(reader), *value = NULL;
    if (request != NULL && count == 3 && reader->at < reader->end && *reader->at == NULL_BYTE) {
        reader->at++;
        value = Py_NewRef(Py_None);
    } else if (request != NULL) {
        value = read_bytes(reader, 0, codec->limits[VALUE_BYTES]);
    }
    PyObject *revision = value == NULL ? NULL : read_integer(reader);
    if (count == 3)
        return instance_of(codec->classes[GET_RESULT], 3, request, value, revision);
    PyObject *numbers = revision == NULL ? NULL : read_bytes(reader, NUMBERS_BYTES, NUMBERS_BYTES);
    return instance_of(codec->classes[LONG_GET_RESULT], 4, request, value, revision, numbers);
}

static PyObject *decode_read_answer(Codec *codec, Reader *reader)
{
    PyObject *index = read_integer(reader);
    PyObject *results = index == NULL ? NULL : read_items(
        codec, reader, codec->limits[COMMANDS_PER_REQUEST], decode_get_result);
    return instance_of(codec->classes[READ_ANSWER], 2, index, results);
}

static PyObject *decode_part(Codec *codec, Reader *reader)
{
    uint64_t transfer, number, count, total;
    if (!read_number(reader, &transfer) || !read_number(reader, &number)
        || !read_head(reader, NUMBER, codec->limits[PARTS], &count) || number >= count
        || !read_head(reader, NUMBER, codec->limits[MESSAGE_BYTES], &total) || total == 0)
        return NULL;
    PyObject *data = read_bytes(reader, 0, codec->limits[PART_DATA_BYTES]);
    return data == NULL ? NULL : instance_of(
        codec->classes[PART], 5, PyLong_FromUnsignedLongLong(transfer),
        PyLong_FromUnsignedLongLong(number), PyLong_FromUnsignedLongLong(count),
        PyLong_FromUnsignedLongLong(total), data);
}

static PyObject *decode_arrived_parts(Codec *codec, Reader *reader)
{
    PyObject *transfer = read_array(reader, 2) ? read_integer(reader) : NULL;
    PyObject *bits = transfer == NULL ? NULL : read_bytes(reader, 0, (codec->limits[PARTS] + 7) / 8);
    return instance_of(codec->classes[ARRIVED_PARTS], 2, transfer, bits);
}

static PyObject *decode_parts_arrived(Codec *codec, Reader *reader)
{
    return instance_of(codec->classes[PARTS_ARRIVED], 1, read_items(
        codec, reader, codec->limits[TRANSFERS_PER_ACKNOWLEDGEMENT], decode_arrived_parts));
}

static PyObject *decode_key(Codec *codec, Reader *reader)
{
    return read_bytes(reader, 0, codec->limits[KEY_BYTES]);
}

static PyObject *decode_record(Codec *codec, Reader *reader)
{
    PyObject *record = read_bytes(reader, 0, LONG_HEAD_BYTES + codec->limits[VALUE_BYTES]);
    if (record != NULL
        && PyBytes_Size(record) < head_bytes(PyBytes_AsString(record), PyBytes_Size(record)))
        Py_CLEAR(record);
    return record;
}

static PyObject *decode_page(Codec *codec, Reader *reader)
{
    uint64_t total, most = codec->limits[LIST_ITEMS];
    if (!read_array(reader, 3) || !read_number(reader, &total))
        return NULL;
    PyObject *keys = read_items(codec, reader, total < most ? total : most, decode_key);
    if (keys == NULL)
        return NULL;
    PyObject *records = read_items(codec, reader, most, decode_record);
    if (records != NULL && PyTuple_Size(records) != PyTuple_Size(keys))
        Py_CLEAR(records);
    PyObject *number = records == NULL ? NULL : PyLong_FromUnsignedLongLong(total);
    return instance_of(codec->classes[PAGE], 3, number, keys, records);
}

/* Pages without a failure. */
static PyObject *decode_range_page(Codec *codec, Reader *reader)
{
    uint64_t failure;
    PyObject *request = read_integer(reader);
    int is_usual = request != NULL && read_head(reader, NUMBER, 0, &failure);
    PyObject *revision = is_usual ? read_integer(reader) : NULL;
    PyObject *current = revision == NULL ? NULL : read_integer(reader);
    PyObject *start = current == NULL ? NULL : read_bytes(reader, 0, codec->limits[KEY_BYTES] + 1);
    PyObject *page = start == NULL ? NULL : decode_page(codec, reader);
    PyObject *has_indexes = page == NULL ? NULL : read_boolean(reader);
    PyObject *is_last = has_indexes == NULL ? NULL : read_boolean(reader);
    return instance_of(codec->classes[RANGE_PAGE], 8, request, Py_NewRef(codec->no_failure),
                       revision, current, start, page, has_indexes, is_last);
}

/* ---- messages between servers */

/* Entries with a whole command. Others, such as a membership, are rare. */
static PyObject *decode_entry(Codec *codec, Reader *reader)
{
    uint64_t kind;
    if (!read_array(reader, 3))
        return NULL;
    PyObject *term = read_integer(reader);
    if (term == NULL)
        return NULL;
    if (!read_number(reader, &kind) || (long)kind != PyLong_AsLong(codec->command_kind)) {
        Py_DECREF(term);
        return NULL;
    }
    PyObject *data = read_bytes(reader, 0, codec->limits[COMMAND_BYTES]);
    return instance_of(codec->classes[ENTRY], 3, term, Py_NewRef(codec->command_kind), data);
}

/* Whether the terms never decrease from `term` on, and end at `maximum` or below. */
static int are_terms_in_order(PyObject *entries, uint64_t term, uint64_t maximum)
{
    for (Py_ssize_t i = 0; i < PyTuple_Size(entries); i++) {
        uint64_t next = PyLong_AsUnsignedLongLong(PyTuple_GetItem(PyTuple_GetItem(entries, i), 0));
        if (next < term)
            return 0;
        term = next;
    }
    return term <= maximum;
}

static PyObject *decode_append_entries(Codec *codec, Reader *reader)
{
    uint64_t term, round, previous_index, previous_term, commit;
    if (!read_number(reader, &term) || !read_number(reader, &round)
        || !read_number(reader, &previous_index) || !read_number(reader, &previous_term)
        || !read_number(reader, &commit))
        return NULL;
    PyObject *entries = read_items(
        codec, reader, codec->limits[ENTRIES_PER_MESSAGE], decode_entry);
    if (entries == NULL)
        return NULL;
    if (previous_index + (uint64_t)PyTuple_Size(entries) > INT64_MAX
        || !are_terms_in_order(entries, previous_term, term)) {
        Py_DECREF(entries);
        return NULL;
    }
    return instance_of(
        codec->classes[APPEND_ENTRIES], 6, PyLong_FromUnsignedLongLong(term),
        PyLong_FromUnsignedLongLong(round), PyLong_FromUnsignedLongLong(previous_index),
        PyLong_FromUnsignedLongLong(previous_term), PyLong_FromUnsignedLongLong(commit), entries);
}

static PyObject *decode_append_entries_response(Codec *codec, Reader *reader)
{
    uint64_t term, round, match_index, rejected_index, hint_index, hint_term, level, machine;
    if (!read_number(reader, &term) || !read_number(reader, &round))
        return NULL;
    if (reader->at >= reader->end || (*reader->at != FALSE_BYTE && *reader->at != TRUE_BYTE))
        return NULL;
    int success = *reader->at++ == TRUE_BYTE;
    if (!read_number(reader, &match_index) || !read_number(reader, &rejected_index)
        || !read_number(reader, &hint_index) || !read_number(reader, &hint_term)
        || !read_number(reader, &level) || !read_number(reader, &machine))
        return NULL;
    return instance_of(
        codec->classes[APPEND_ENTRIES_RESPONSE], 9, PyLong_FromUnsignedLongLong(term),
        PyLong_FromUnsignedLongLong(round), PyBool_FromLong(success),
        PyLong_FromUnsignedLongLong(match_index), PyLong_FromUnsignedLongLong(rejected_index),
        PyLong_FromUnsignedLongLong(hint_index), PyLong_FromUnsignedLongLong(hint_term),
        PyLong_FromUnsignedLongLong(level), PyLong_FromUnsignedLongLong(machine));
}

static PyObject *decode_entry_piece(Codec *codec, Reader *reader)
{
    uint64_t term, round, previous_index, previous_term, commit, entry_term, total, piece_bytes, number;
    if (!read_number(reader, &term) || !read_number(reader, &round)
        || !read_head(reader, NUMBER, INT64_MAX - 1, &previous_index)
        || !read_number(reader, &previous_term) || !read_number(reader, &commit)
        || !read_head(reader, NUMBER, term, &entry_term) || entry_term < previous_term
        || !read_head(reader, NUMBER, codec->limits[COMMAND_BYTES], &total)
        || !read_head(reader, NUMBER, codec->limits[PART_DATA_BYTES], &piece_bytes)
        || total > piece_bytes * codec->limits[ENTRY_PIECES]
        || !read_head(reader, NUMBER, codec->limits[ENTRY_PIECES], &number)
        || number * piece_bytes >= total)
        return NULL;
    uint64_t size = Py_MIN(piece_bytes, total - number * piece_bytes);
    PyObject *data = read_bytes(reader, size, size);
    return data == NULL ? NULL : instance_of(
        codec->classes[ENTRY_PIECE], 10, PyLong_FromUnsignedLongLong(term),
        PyLong_FromUnsignedLongLong(round), PyLong_FromUnsignedLongLong(previous_index),
        PyLong_FromUnsignedLongLong(previous_term), PyLong_FromUnsignedLongLong(commit),
        PyLong_FromUnsignedLongLong(entry_term), PyLong_FromUnsignedLongLong(total),
        PyLong_FromUnsignedLongLong(piece_bytes), PyLong_FromUnsignedLongLong(number), data);
}

static PyObject *decode_piece_number(Codec *codec, Reader *reader)
{
    uint64_t number;
    return read_head(reader, NUMBER, codec->limits[ENTRY_PIECES], &number)
        ? PyLong_FromUnsignedLongLong(number) : NULL;
}

static int are_rising_pairs(PyObject *numbers)
{
    for (Py_ssize_t i = 1; i < PyTuple_Size(numbers); i++) {
        if (PyLong_AsLong(PyTuple_GetItem(numbers, i - 1)) >= PyLong_AsLong(PyTuple_GetItem(numbers, i)))
            return 0;
    }
    return PyTuple_Size(numbers) % 2 == 0;
}

static PyObject *decode_entry_pieces_received(Codec *codec, Reader *reader)
{
    uint64_t term, round, previous_index, piece_bytes;
    if (!read_number(reader, &term) || !read_number(reader, &round)
        || !read_number(reader, &previous_index)
        || !read_head(reader, NUMBER, codec->limits[PART_DATA_BYTES], &piece_bytes) || piece_bytes == 0)
        return NULL;
    PyObject *runs = read_items(codec, reader, 2 * codec->limits[ENTRY_RUNS], decode_piece_number);
    if (runs != NULL && !are_rising_pairs(runs))
        Py_CLEAR(runs);
    return runs == NULL ? NULL : instance_of(
        codec->classes[ENTRY_PIECES_RECEIVED], 5, PyLong_FromUnsignedLongLong(term),
        PyLong_FromUnsignedLongLong(round), PyLong_FromUnsignedLongLong(previous_index),
        PyLong_FromUnsignedLongLong(piece_bytes), runs);
}

/* ---- all messages */

/* The type codes are those of replication_decoders.py and client_decoders.py in formats/wire.
   `count` is that of the array: the type code and the fields. */
static const struct {
    enum kind kind;
    uint64_t code, count;
    PyObject *(*decode)(Codec *codec, Reader *reader);
} DECODERS[] = {
    {SERVER, 1, 7, decode_append_entries},
    {SERVER, 120, 10, decode_append_entries_response},
    {SERVER, 91, 11, decode_entry_piece},
    {SERVER, 92, 6, decode_entry_pieces_received},
    {REQUEST, 21, 4, decode_write},
    {REQUEST, 22, 3, decode_read},
    {REQUEST, 30, 6, decode_part},
    {REQUEST, 60, 2, decode_parts_arrived},
    {ANSWER, 30, 6, decode_part},
    {ANSWER, 41, 3, decode_written},
    {ANSWER, 43, 3, decode_read_answer},
    {ANSWER, 60, 2, decode_parts_arrived},
    {ANSWER, 86, 9, decode_range_page},
};

PyObject *decode_body(Codec *codec, int kind, const unsigned char *body, Py_ssize_t size)
{
    Reader reader = {body, body + size};
    uint64_t count, code;
    if (!read_head(&reader, ARRAY, 11, &count) || !read_number(&reader, &code))
        return NULL;
    for (size_t i = 0; i < sizeof DECODERS / sizeof DECODERS[0]; i++) {
        if ((int)DECODERS[i].kind != kind || DECODERS[i].code != code || DECODERS[i].count != count)
            continue;
        PyObject *message = DECODERS[i].decode(codec, &reader);
        if (message != NULL && reader.at != reader.end)
            Py_CLEAR(message);
        return message;
    }
    return NULL;
}

int read_piece(const unsigned char *body, Py_ssize_t size, Piece *piece)
{
    Reader reader = {body, body + size};
    uint64_t count, data_bytes;
    if (!read_head(&reader, ARRAY, PIECE_INTEGERS_MAXIMUM + 1, &count) || count < 3)
        return 0;
    piece->count = (int)count - 1;
    for (int i = 0; i < piece->count; i++) {
        if (!read_number(&reader, &piece->integers[i]))
            return 0;
    }
    if (!read_head(&reader, BYTES, INT64_MAX, &data_bytes))
        return 0;
    piece->data_bytes = reader.end - reader.at;
    return data_bytes == (uint64_t)piece->data_bytes;
}

/* ---- transactions; formats/encoding/keyspace.py has their format */

typedef struct {
    Reader reader;
    PyObject *classes[ELEMENT_COUNT], *targets, *relations; /* borrowed */
    unsigned long long key_bytes, value_bytes, elements;    /* limits */
} Transaction;

/* Read the member of an enum, whose members are given in order. */
static PyObject *read_member(Reader *reader, PyObject *members, uint64_t first, uint64_t *number)
{
    if (!read_number(reader, number) || *number < first || *number >= (uint64_t)PyTuple_Size(members))
        return NULL;
    return Py_NewRef(PyTuple_GetItem(members, (Py_ssize_t)*number));
}

static PyObject *read_limit(Reader *reader)
{
    if (reader->at >= reader->end || *reader->at != NULL_BYTE)
        return read_integer(reader);
    reader->at++;
    return Py_NewRef(Py_None);
}

static PyObject *decode_element(Transaction *self, int is_compare)
{
    static const uint64_t FIELDS[] = {[COMPARE] = 5, [RANGE] = 4, [PUT_KEY] = 5, [DELETE_RANGE] = 2};
    Reader *reader = &self->reader;
    uint64_t count, kind, target_number = 0, relation_number;
    if (!read_head(reader, ARRAY, UINT8_MAX, &count) || !read_head(reader, NUMBER, DELETE_RANGE, &kind)
        || kind == TXN || (kind == COMPARE) != is_compare || count != 1 + FIELDS[kind])
        return NULL;
    PyObject *class = self->classes[kind];
    if (kind == PUT_KEY) {
        PyObject *key = read_bytes(reader, 0, self->key_bytes);
        PyObject *value = key == NULL ? NULL : read_bytes(reader, 0, self->value_bytes);
        PyObject *lease = value == NULL ? NULL : read_integer(reader);
        PyObject *keeps_value = read_boolean(reader);
        return instance_of(class, 5, key, value, lease, keeps_value, read_boolean(reader));
    }
    PyObject *key = read_bytes(reader, 0, self->key_bytes + 1);
    PyObject *end = key == NULL ? NULL : read_bytes(reader, 0, self->key_bytes + 1);
    if (kind == DELETE_RANGE)
        return instance_of(class, 2, key, end);
    if (kind == RANGE) {
        PyObject *limit = end == NULL ? NULL : read_limit(reader);
        return instance_of(class, 4, key, end, limit, read_boolean(reader));
    }
    PyObject *target = read_member(reader, self->targets, VERSION_TARGET, &target_number);
    PyObject *relation = read_member(reader, self->relations, 0, &relation_number);
    PyObject *operand = end == NULL ? NULL
        : target_number == VALUE_TARGET ? read_bytes(reader, 0, self->value_bytes) : read_integer(reader);
    return instance_of(class, 5, key, end, target, relation, operand);
}

static Py_ssize_t size_of_value(PyObject *value, int depth);

/* Read so many elements, and add the size of their count and their shortest encoding to `size`. */
static PyObject *decode_elements(Transaction *self, uint64_t count, int is_compare, Py_ssize_t *size)
{
    PyObject *elements = PyTuple_New((Py_ssize_t)count);
    *size += size_of_head(count);
    for (uint64_t i = 0; elements != NULL && i < count; i++) {
        PyObject *element = decode_element(self, is_compare);
        if (element == NULL) {
            Py_CLEAR(elements);
        } else {
            *size += 1 + size_of_value(element, 0); /* its kind takes one byte */
            PyTuple_SetItem(elements, (Py_ssize_t)i, element);
        }
    }
    return elements;
}

/* decode_transaction(data, classes, targets, relations, three limits) -> a Txn. None if it is not
   valid, or has nested transactions, prefixes, refusals or negative numbers. */
PyObject *decode_transaction(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    Transaction self;
    PyObject *data, *classes;
    if (!PyArg_ParseTuple(arguments, "SO!O!O!KKK", &data, &PyTuple_Type, &classes, &PyTuple_Type,
                          &self.targets, &PyTuple_Type, &self.relations, &self.key_bytes,
                          &self.value_bytes, &self.elements))
        return NULL;
    for (int i = 0; i < ELEMENT_COUNT; i++) {
        PyObject *class = self.classes[i] = PyTuple_GetItem(classes, i);
        if (class == NULL)
            return NULL;
        if (!PyType_Check(class) || !PyType_IsSubtype((PyTypeObject *)class, &PyTuple_Type))
            return PyErr_Format(PyExc_TypeError, "an element needs a class of tuples");
    }
    Reader *reader = &self.reader;
    reader->at = (const unsigned char *)PyBytes_AsString(data);
    reader->end = reader->at + PyBytes_Size(data);
    uint64_t total, kind, counts[3], most = Py_MIN(self.elements, (uint64_t)PyBytes_Size(data));
    if (!read_head(reader, ARRAY, most, &total) || !read_array(reader, 4)
        || !read_head(reader, NUMBER, TXN, &kind) || !read_head(reader, NUMBER, most, &counts[0])
        || !read_head(reader, NUMBER, most, &counts[1]) || !read_head(reader, NUMBER, most, &counts[2])
        || total != 1 + counts[0] + counts[1] + counts[2])
        return Py_NewRef(Py_None);
    Py_ssize_t size = size_of_head(total) + 2; /* with the head and the kind of the first element */
    PyObject *compares = decode_elements(&self, counts[0], 1, &size);
    PyObject *success = compares == NULL ? NULL : decode_elements(&self, counts[1], 0, &size);
    PyObject *failure = success == NULL ? NULL : decode_elements(&self, counts[2], 0, &size);
    PyObject *txn = instance_of(self.classes[TXN], 4, compares, success, failure, Py_NewRef(Py_None));
    if (size != PyBytes_Size(data)) /* further bytes, or a longer encoding than necessary */
        Py_CLEAR(txn);
    return txn != NULL || PyErr_Occurred() ? txn : Py_NewRef(Py_None);
}

/* ---- writing CBOR */

enum written { FAILED = -1, OTHER_TYPE = 0, WRITTEN_OK = 1 };
enum { DEPTH_MAXIMUM = 8, HEAD_BYTES_MAXIMUM = 9 };

static int reserve(Writer *writer, Py_ssize_t size)
{
    if (size <= writer->size - writer->used)
        return 1;
    if (size > PY_SSIZE_T_MAX / 4 - writer->used) {
        PyErr_NoMemory();
        return 0;
    }
    Py_ssize_t wanted = 2 * (writer->used + size);
    int is_first = writer->data == writer->first;
    unsigned char *data = PyMem_Realloc(is_first ? NULL : writer->data, (size_t)wanted);
    if (data == NULL) {
        PyErr_NoMemory();
        return 0;
    }
    if (is_first)
        memcpy(data, writer->first, (size_t)writer->used);
    writer->data = data;
    writer->size = wanted;
    return 1;
}

void start_writer(Writer *writer)
{
    writer->data = writer->first;
    writer->used = 0;
    writer->size = sizeof writer->first;
}

int append_bytes(Writer *writer, const void *data, Py_ssize_t size)
{
    if (!reserve(writer, size))
        return 0;
    memcpy(writer->data + writer->used, data, (size_t)size);
    writer->used += size;
    return 1;
}

void free_writer(Writer *writer)
{
    if (writer->data != writer->first)
        PyMem_Free(writer->data);
}

/* Write a head in its shortest form, as cbor2 does. The caller has reserved HEAD_BYTES_MAXIMUM. */
static void write_head(Writer *writer, enum major major, uint64_t value)
{
    unsigned char *head = writer->data + writer->used;
    int power = value < 24 ? -1 : value <= UINT8_MAX ? 0 : value <= UINT16_MAX ? 1
              : value <= UINT32_MAX ? 2 : 3;
    head[0] = (unsigned char)(major << 5 | (power < 0 ? (int)value : 24 + power));
    if (power >= 0)
        write_big_endian(head + 1, value, 1 << power);
    writer->used += power < 0 ? 1 : 1 + (1 << power);
}

static enum written write_content(Writer *writer, enum major major, const char *data, Py_ssize_t size)
{
    if (data == NULL || !reserve(writer, HEAD_BYTES_MAXIMUM + size))
        return FAILED;
    write_head(writer, major, (uint64_t)size);
    memcpy(writer->data + writer->used, data, (size_t)size);
    writer->used += size;
    return WRITTEN_OK;
}

static enum written write_value(Writer *writer, PyObject *value, int depth)
{
    if (!reserve(writer, HEAD_BYTES_MAXIMUM))
        return FAILED;
    if (value == Py_None || value == Py_False || value == Py_True) {
        writer->data[writer->used++] =
            value == Py_None ? NULL_BYTE : value == Py_True ? TRUE_BYTE : FALSE_BYTE;
        return WRITTEN_OK;
    }
    if (PyLong_Check(value)) {
        int overflow;
        long long number = PyLong_AsLongLongAndOverflow(value, &overflow);
        if (number == -1 && PyErr_Occurred())
            return FAILED;
        if (overflow || number < 0)
            return OTHER_TYPE;
        write_head(writer, NUMBER, (uint64_t)number);
        return WRITTEN_OK;
    }
    if (PyBytes_CheckExact(value))
        return write_content(writer, BYTES, PyBytes_AsString(value), PyBytes_Size(value));
    if (PyUnicode_CheckExact(value)) {
        Py_ssize_t size = 0;
        const char *text = PyUnicode_AsUTF8AndSize(value, &size);
        if (text != NULL)
            return write_content(writer, TEXT, text, size);
        PyErr_Clear();
        return OTHER_TYPE;
    }
    if (!PyTuple_Check(value) || depth == DEPTH_MAXIMUM)
        return OTHER_TYPE;
    Py_ssize_t count = PyTuple_Size(value);
    write_head(writer, ARRAY, (uint64_t)count);
    for (Py_ssize_t i = 0; i < count; i++) {
        enum written written = write_value(writer, PyTuple_GetItem(value, i), depth + 1);
        if (written != WRITTEN_OK)
            return written;
    }
    return WRITTEN_OK;
}

static PyObject *finish(Writer *writer, enum written written)
{
    PyObject *encoded = NULL;
    if (written == WRITTEN_OK)
        encoded = PyBytes_FromStringAndSize((const char *)writer->data, writer->used);
    free_writer(writer);
    return encoded;
}

PyObject *encode_message(Codec *codec, PyObject *message)
{
    PyObject *code = PyDict_GetItemWithError(codec->codes, (PyObject *)Py_TYPE(message));
    if (code == NULL || !PyTuple_Check(message))
        return NULL;
    Writer writer;
    start_writer(&writer);
    Py_ssize_t count = PyTuple_Size(message);
    write_head(&writer, ARRAY, (uint64_t)count + 1);
    enum written written = write_value(&writer, code, 1);
    for (Py_ssize_t i = 0; written == WRITTEN_OK && i < count; i++)
        written = write_value(&writer, PyTuple_GetItem(message, i), 1);
    return finish(&writer, written);
}

Py_ssize_t size_of_head(uint64_t value)
{
    return value < 24 ? 1 : value <= UINT8_MAX ? 2 : value <= UINT16_MAX ? 3 : value <= UINT32_MAX ? 5 : 9;
}

/* The exact size that `write_value` writes. -1 for text, for what it can't write, and above 1 GiB. */
static Py_ssize_t size_of_value(PyObject *value, int depth)
{
    enum { MOST = (1 << 30) - 16 };
    if (value == Py_None || value == Py_False || value == Py_True)
        return 1;
    if (PyLong_Check(value)) {
        int overflow;
        long long number = PyLong_AsLongLongAndOverflow(value, &overflow); /* -1 after an overflow */
        return number < 0 ? -1 : size_of_head((uint64_t)number);
    }
    if (PyBytes_CheckExact(value)) {
        Py_ssize_t size = PyBytes_Size(value);
        return size > MOST ? -1 : size_of_head((uint64_t)size) + size;
    }
    if (!PyTuple_Check(value) || depth == DEPTH_MAXIMUM)
        return -1;
    Py_ssize_t count = PyTuple_Size(value), total = size_of_head((uint64_t)count);
    for (Py_ssize_t i = 0; i < count; i++) {
        Py_ssize_t size = size_of_value(PyTuple_GetItem(value, i), depth + 1);
        if (size < 0 || (total += size) > MOST)
            return -1;
    }
    return total;
}

/* encode_cbor(value) -> its bytes, or None if Python must encode it. The value can't change, so it
   is measured first and copied only once. */
PyObject *encode_cbor(PyObject *Py_UNUSED(module), PyObject *value)
{
    Py_ssize_t size = size_of_value(value, 0);
    if (size < 0)
        return Py_NewRef(Py_None);
    PyObject *encoded = PyBytes_FromStringAndSize(NULL, size);
    if (encoded == NULL)
        return NULL;
    Writer writer;
    start_writer(&writer);
    writer.data = (unsigned char *)PyBytes_AsString(encoded);
    writer.size = PY_SSIZE_T_MAX; /* it never grows */
    write_value(&writer, value, 0);
    return encoded;
}

PyObject *encode_piece(const Piece *piece, const char *data)
{
    Writer writer; /* its first buffer has room for all heads */
    start_writer(&writer);
    write_head(&writer, ARRAY, (uint64_t)piece->count + 1);
    for (int i = 0; i < piece->count; i++)
        write_head(&writer, NUMBER, piece->integers[i]);
    return finish(&writer, write_content(&writer, BYTES, data, piece->data_bytes));
}

/* ---- the type */

static const char *const CLASS_NAMES[CLASS_COUNT] = {
    "Write", "Read", "GetRequest", "WriteAnswer", "WriteResult", "ReadAnswer", "GetResult",
    "LongGetResult", "AppendEntries", "AppendEntriesResponse", "Entry", "DecryptedDatagram",
    "Part", "RangePage", "Page", "Run", "Segments", "EntryPiece", "EntryPiecesReceived",
    "PartsArrived", "ArrivedParts",
};
static const char *const LIMIT_NAMES[LIMIT_COUNT] = {
    "COMMANDS_PER_REQUEST_MAXIMUM", "COMMAND_BYTES_MAXIMUM", "KEY_BYTES_MAXIMUM",
    "VALUE_BYTES_MAXIMUM", "ENTRIES_PER_MESSAGE_MAXIMUM",
    "PARTS_MAXIMUM", "MESSAGE_BYTES_MAXIMUM", "DATAGRAM_BYTES_MAXIMUM", "LIST_ITEMS_MAXIMUM",
    "ENTRY_PIECES_MAXIMUM", "ENTRY_RUNS_MAXIMUM", "TRANSFERS_PER_ACKNOWLEDGEMENT_MAXIMUM",
};

static const char *const NAMES[NAME_COUNT] = {
    "prefixes", "window", "accept", "move_to_end", "decrypt", "encrypt", "replayed", "unauthenticated",
    "_fields", "number",
};

/* Return a new reference to a value of the dictionary that Codec() gets, or NULL with KeyError. */
static PyObject *take(PyObject *parts, const char *name)
{
    PyObject *part = PyDict_GetItemString(parts, name);
    if (part == NULL)
        PyErr_Format(PyExc_KeyError, "%s", name);
    return Py_XNewRef(part);
}

/* Fill a new Codec. Returns 0 with an exception if a part is missing or has another type. */
static int fill(Codec *codec, PyObject *parts)
{
    for (int i = 0; i < CLASS_COUNT; i++) {
        codec->classes[i] = take(parts, CLASS_NAMES[i]);
        if (codec->classes[i] == NULL)
            return 0;
        if (!PyType_Check(codec->classes[i])
            || !PyType_IsSubtype((PyTypeObject *)codec->classes[i], &PyTuple_Type)) {
            PyErr_Format(PyExc_TypeError, "%s is not a class of tuples", CLASS_NAMES[i]);
            return 0;
        }
    }
    for (int i = 0; i < LIMIT_COUNT; i++) {
        PyObject *limit = take(parts, LIMIT_NAMES[i]);
        if (limit == NULL)
            return 0;
        codec->limits[i] = PyLong_AsUnsignedLongLong(limit);
        Py_DECREF(limit);
        if (PyErr_Occurred())
            return 0;
    }
    for (int i = 0; i < NAME_COUNT; i++) {
        if ((codec->names[i] = PyUnicode_InternFromString(NAMES[i])) == NULL)
            return 0;
    }
    if ((codec->outcomes = take(parts, "outcomes")) == NULL
        || (codec->command_kind = take(parts, "command_kind")) == NULL
        || (codec->no_failure = take(parts, "no_failure")) == NULL
        || (codec->codes = take(parts, "codes")) == NULL
        || (codec->checksum = take(parts, "Checksum")) == NULL
        || (codec->crc32 = take(parts, "crc32")) == NULL
        || (codec->invalid_tag = take(parts, "InvalidTag")) == NULL)
        return 0;
    if (!PyTuple_Check(codec->outcomes) || !PyLong_Check(codec->command_kind)
        || !PyDict_Check(codec->codes)) {
        PyErr_SetString(PyExc_TypeError, "outcomes, command_kind or codes has another type");
        return 0;
    }
    return 1;
}

static PyObject *codec_new(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    PyObject *parts;
    if (!PyArg_ParseTuple(arguments, "O!", &PyDict_Type, &parts))
        return NULL;
    PyObject *self = PyType_GenericAlloc(type, 0);
    if (self != NULL && !fill((Codec *)self, parts))
        Py_CLEAR(self);
    return self;
}

static void codec_free(PyObject *self)
{
    Codec *codec = (Codec *)self;
    for (int i = 0; i < CLASS_COUNT; i++)
        Py_XDECREF(codec->classes[i]);
    for (int i = 0; i < NAME_COUNT; i++)
        Py_XDECREF(codec->names[i]);
    Py_XDECREF(codec->outcomes);
    Py_XDECREF(codec->command_kind);
    Py_XDECREF(codec->no_failure);
    Py_XDECREF(codec->invalid_tag);
    Py_XDECREF(codec->codes);
    Py_XDECREF(codec->checksum);
    Py_XDECREF(codec->crc32);
    free_instance(self);
}

static PyObject *or_none(PyObject *result)
{
    return result == NULL && !PyErr_Occurred() ? Py_NewRef(Py_None) : result;
}

static PyObject *codec_decode(PyObject *self, PyObject *arguments)
{
    int kind;
    PyObject *body;
    if (!PyArg_ParseTuple(arguments, "iS", &kind, &body))
        return NULL;
    const unsigned char *data = (const unsigned char *)PyBytes_AsString(body);
    return or_none(decode_body((Codec *)self, kind, data, PyBytes_Size(body)));
}

static PyObject *codec_encode(PyObject *self, PyObject *message)
{
    return or_none(encode_message((Codec *)self, message));
}

static PyMethodDef codec_methods[] = {
    {"decode", codec_decode, METH_VARARGS, NULL},
    {"encode", codec_encode, METH_O, NULL},
    {"decrypt", codec_decrypt, METH_VARARGS, NULL},
    {"encrypt", codec_encrypt, METH_VARARGS, NULL},
    {NULL, NULL, 0, NULL},
};
static PyType_Slot codec_slots[] = {
    {Py_tp_new, codec_new},
    {Py_tp_dealloc, codec_free},
    {Py_tp_methods, codec_methods},
    {0, NULL},
};
PyType_Spec codec_spec = {
    .name = "raftudp.native._native.Codec",
    .basicsize = sizeof(Codec),
    .flags = Py_TPFLAGS_DEFAULT,
    .slots = codec_slots,
};
