/* Reads the commands that are small writes into one form, a `SmallWrite`.
   formats/encoding/records.py and formats/encoding/keyspace.py have their formats.

   Each function returns 0 if the command is not valid or not small. Then the Python code decides. */

#include "native.h"

#include <string.h>

enum {
    HEAD_BYTES = CLIENT_BYTES + 3 * 8 + 1 + 2,
    EXPECTED_BYTES = 4,     /* the length before the expected value of a compare-and-set */
    SMALL_KEY_BYTES = 1024  /* such a key is valid at every feature level */
};
static const char RESERVED_PREFIX[] = "raftudp/"; /* as in limits.py */

int compare_bytes(Bytes one, Bytes other)
{
    int order = memcmp(one.data, other.data, (size_t)Py_MIN(one.size, other.size));
    return order != 0 ? order : (one.size > other.size) - (one.size < other.size);
}

/* ---- CBOR. In a command, each value must have its shortest encoding. */

static int take_head(Reader *reader, enum major major, uint64_t maximum, uint64_t *value)
{
    const unsigned char *start = reader->at;
    return read_head(reader, major, maximum, value) && reader->at - start == size_of_head(*value);
}

static int take_exactly(Reader *reader, enum major major, uint64_t expected)
{
    uint64_t value;
    return take_head(reader, major, expected, &value) && value == expected;
}

static int take_small(Reader *reader, enum major major, int maximum, int *number)
{
    uint64_t value;
    if (!take_head(reader, major, (uint64_t)maximum, &value))
        return 0;
    *number = (int)value;
    return 1;
}

static int take_number(Reader *reader, uint64_t *number)
{
    return take_head(reader, NUMBER, INT64_MAX, number);
}

static int take_raw(Reader *reader, uint64_t size, Bytes *bytes)
{
    if (size > (uint64_t)(reader->end - reader->at))
        return 0;
    *bytes = (Bytes){(const char *)reader->at, (Py_ssize_t)size};
    reader->at += size;
    return 1;
}

static int take_rest(Reader *reader, Bytes *bytes)
{
    return take_raw(reader, (uint64_t)(reader->end - reader->at), bytes);
}

static int take_bytes(Reader *reader, Bytes *bytes)
{
    uint64_t size;
    return take_head(reader, BYTES, INT64_MAX, &size) && take_raw(reader, size, bytes);
}

static int take_byte(Reader *reader, unsigned char byte)
{
    int is_next = reader->at < reader->end && *reader->at == byte;
    reader->at += is_next;
    return is_next;
}

/* ---- etcd's transaction */

/* A comparison or a deletion must have no end: a range can have any number of keys. */
static int take_element(Reader *reader, WritePart *part)
{
    int fields;
    Bytes end;
    if (!take_small(reader, ARRAY, 6, &fields) || !take_small(reader, NUMBER, DELETE_RANGE, &part->kind)
        || !take_bytes(reader, &part->key))
        return 0;
    switch (part->kind) {
    case COMPARE:
        return fields == 6 && take_exactly(reader, BYTES, 0)
            && take_small(reader, NUMBER, LEASE_TARGET, &part->target) && part->target >= VERSION_TARGET
            && take_small(reader, NUMBER, NOT_EQUAL, &part->relation)
            && (part->target == VALUE_TARGET ? take_bytes(reader, &part->value)
                                             : take_number(reader, &part->number));
    case RANGE:
        return fields == 5 && take_bytes(reader, &end) && end.size <= SMALL_KEY_BYTES
            && (take_byte(reader, NULL_BYTE) || take_number(reader, &part->number))
            && (take_byte(reader, FALSE_BYTE) || take_byte(reader, TRUE_BYTE));
    case PUT_KEY: /* it must keep neither the value nor the lease */
        return fields == 6 && take_bytes(reader, &part->value) && take_number(reader, &part->number)
            && take_byte(reader, FALSE_BYTE) && take_byte(reader, FALSE_BYTE);
    case DELETE_RANGE:
        return fields == 3 && take_exactly(reader, BYTES, 0);
    default:
        return 0;
    }
}

static int take_txn(Reader *reader, SmallWrite *write)
{
    int elements;
    if (!take_small(reader, ARRAY, 1 + SMALL_WRITE_PARTS, &elements) || !take_exactly(reader, ARRAY, 4)
        || !take_exactly(reader, NUMBER, TXN) || !take_small(reader, NUMBER, elements, &write->compares)
        || !take_small(reader, NUMBER, elements, &write->success)
        || !take_small(reader, NUMBER, elements, &write->failure) || elements != 1 + count_parts(write))
        return 0;
    for (int i = 0; i < count_parts(write); i++) {
        WritePart *part = &write->parts[i];
        if (!take_element(reader, part) || (part->kind == COMPARE) != (i < write->compares))
            return 0;
    }
    return 1;
}

/* ---- the short commands of core/store/short_commands.py */

/* Append a comparison for equality, or a step of the first branch. The caller checks the room. */
static WritePart *add_part(SmallWrite *write, enum element kind, Bytes key)
{
    WritePart *part = &write->parts[count_parts(write)];
    *part = (WritePart){.kind = (int)kind, .key = key, .target = MOD_TARGET, .relation = EQUAL};
    if (kind == COMPARE)
        write->compares++;
    else
        write->success++;
    return part;
}

static int take_compare_and_set(Reader *reader, SmallWrite *write, Bytes key)
{
    Bytes length;
    if (!take_raw(reader, EXPECTED_BYTES, &length))
        return 0;
    uint64_t size = read_big_endian((const unsigned char *)length.data, EXPECTED_BYTES);
    WritePart *compare = add_part(write, COMPARE, key);
    compare->target = size == 0 ? EXISTS_TARGET : VALUE_TARGET;
    return (size == 0 || take_raw(reader, size - 1, &compare->value))
        && take_rest(reader, &add_part(write, PUT_KEY, key)->value);
}

/* Read a column of keys, and the column of their values or revisions unless they are deleted. */
static int take_columns(Reader *reader, SmallWrite *write, enum element kind)
{
    int first = count_parts(write), count;
    if (!take_small(reader, ARRAY, SMALL_WRITE_PARTS - first, &count))
        return 0;
    for (int i = 0; i < count; i++) {
        Bytes key;
        if (!take_bytes(reader, &key))
            return 0;
        add_part(write, kind, key);
    }
    if (kind == DELETE_RANGE)
        return 1;
    int is_valid = take_exactly(reader, ARRAY, (uint64_t)count);
    for (int i = first; is_valid && i < first + count; i++) {
        WritePart *part = &write->parts[i];
        if (kind == COMPARE && reader->at < reader->end && *reader->at >> 5 == NUMBER) {
            is_valid = take_number(reader, &part->number);
        } else {
            part->target = VALUE_TARGET;
            is_valid = take_bytes(reader, &part->value);
        }
    }
    return is_valid;
}

static int changes_a_key_twice(const SmallWrite *write)
{
    for (int i = write->compares; i < count_parts(write); i++) {
        for (int earlier = write->compares; earlier < i; earlier++) {
            if (compare_bytes(write->parts[earlier].key, write->parts[i].key) == 0)
                return 1;
        }
    }
    return 0;
}

/* ---- all commands */

static int take_operation(Reader *reader, SmallWrite *write, Bytes key)
{
    write->compares = write->success = write->failure = 0;
    switch (write->code) {
    case PUT_CODE:
    case PLAIN_PUT_CODE:
        return take_rest(reader, &add_part(write, PUT_KEY, key)->value);
    case DELETE_CODE: {
        WritePart *exists = add_part(write, COMPARE, key);
        exists->target = EXISTS_TARGET;
        exists->number = 1;
        add_part(write, DELETE_RANGE, key);
        return 1;
    }
    case COMPARE_AND_SET_CODE:
        return take_compare_and_set(reader, write, key);
    case TRANSACTION_CODE:
        return key.size == 0 && take_exactly(reader, ARRAY, 5) && take_columns(reader, write, COMPARE)
            && take_columns(reader, write, PUT_KEY) && take_columns(reader, write, DELETE_RANGE)
            && !changes_a_key_twice(write);
    case TXN_CODE:
        return key.size == 0 && take_txn(reader, write);
    default:
        return 0;
    }
}

/* Only a put may name a key of raftudp itself. etcd's transactions don't see these keys, and the
   leader must notice the release of a lock. */
static int has_ordinary_keys(const SmallWrite *write)
{
    const size_t prefix_bytes = sizeof RESERVED_PREFIX - 1;
    for (int i = 0; i < count_parts(write); i++) {
        Bytes key = write->parts[i].key;
        int is_reserved = (size_t)key.size >= prefix_bytes
            && memcmp(key.data, RESERVED_PREFIX, prefix_bytes) == 0;
        if (key.size > SMALL_KEY_BYTES || (is_reserved && !is_put(write)))
            return 0;
    }
    return 1;
}

int read_small_write(PyObject *data, SmallWrite *write)
{
    if (!PyBytes_Check(data) || PyBytes_Size(data) < HEAD_BYTES)
        return 0;
    write->client_id = PyBytes_AsString(data);
    const unsigned char *head = (const unsigned char *)write->client_id, *numbers = head + CLIENT_BYTES;
    write->opened_at = read_big_endian(numbers, 8);
    write->sequence = read_big_endian(numbers + 8, 8);
    write->first_incomplete = read_big_endian(numbers + 16, 8);
    write->code = numbers[24];
    Reader reader = {head + HEAD_BYTES, head + PyBytes_Size(data)};
    Bytes key;
    return write->opened_at <= INT64_MAX && write->sequence <= INT64_MAX
        && write->sequence > 0 && write->first_incomplete <= write->sequence
        && take_raw(&reader, read_big_endian(numbers + 25, 2), &key)
        && reader.end - reader.at <= SMALL_RECORD_BYTES - SHORT_HEAD_BYTES
        && take_operation(&reader, write, key) && reader.at == reader.end
        && count_parts(write) > 0 && has_ordinary_keys(write);
}
