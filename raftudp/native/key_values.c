/* Encodes keys with their records as etcd's KeyValue messages. See
   gateways/etcd/protocol/answer_formats.py. */

#include "native.h"

#include <string.h>

/* The wire types of protobuf. A tag has one byte if the number of its field is at most 15. */
enum { VARINT = 0, LENGTH = 2, FIELD_MAXIMUM = 15 };

typedef struct {
    const char *key, *value;
    uint64_t key_size, value_size, created, modified, version, lease;
} KeyValue;

static int read_key_value(PyObject *key, PyObject *record, KeyValue *item)
{
    char *key_data, *record_data;
    Py_ssize_t key_size, record_size;
    if (PyBytes_AsStringAndSize(key, &key_data, &key_size) < 0
        || PyBytes_AsStringAndSize(record, &record_data, &record_size) < 0) {
        return -1;
    }
    const unsigned char *head = (const unsigned char *)record_data;
    Py_ssize_t head_size = head_bytes(record_data, record_size);
    int is_long = head_size == LONG_HEAD_BYTES;
    if (record_size < head_size) {
        PyErr_SetString(PyExc_ValueError, "a record is too short");
        return -1;
    }
    item->key = key_data;
    item->key_size = (uint64_t)key_size;
    item->value = record_data + head_size;
    item->value_size = (uint64_t)(record_size - head_size);
    item->modified = read_big_endian(head + (is_long ? 8 : 0), 8);
    item->created = is_long ? read_big_endian(head + 16, 8) : item->modified;
    item->version = is_long ? read_big_endian(head + 24, 8) : 1;
    item->lease = is_long ? read_big_endian(head + 32, 8) : 0;
    return 0;
}

/* The next three write at `out + at`, and return the position after it. Without `out` they only
   count. */

static uint64_t put_varint(unsigned char *out, uint64_t at, uint64_t value)
{
    do {
        if (out != NULL) {
            out[at] = (unsigned char)((value & 0x7F) | (value > 0x7F ? 0x80 : 0));
        }
        at++;
        value >>= 7;
    } while (value);
    return at;
}

/* A number, or with `data` so many bytes. protobuf leaves out zero and empty fields. */
static uint64_t put_field(unsigned char *out, uint64_t at, int field, uint64_t value,
                          const char *data)
{
    if (!value) {
        return at;
    }
    at = put_varint(out, at, (uint64_t)(field << 3 | (data == NULL ? VARINT : LENGTH)));
    at = put_varint(out, at, value);
    if (data != NULL && out != NULL) {
        memcpy(out + at, data, value);
    }
    return data == NULL ? at : at + value;
}

static uint64_t put_key_value(unsigned char *out, uint64_t at, const KeyValue *item)
{
    at = put_field(out, at, 1, item->key_size, item->key);
    at = put_field(out, at, 2, item->created, NULL);
    at = put_field(out, at, 3, item->modified, NULL);
    at = put_field(out, at, 4, item->version, NULL);
    at = put_field(out, at, 5, item->value_size, item->value);
    return put_field(out, at, 6, item->lease, NULL);
}

/* Returns the size, or -1 with an exception. */
static Py_ssize_t put_all(unsigned char *out, int field, PyObject *keys, PyObject *records)
{
    uint64_t at = 0;
    for (Py_ssize_t i = 0, count = PyTuple_Size(keys); i < count; i++) {
        KeyValue item;
        if (read_key_value(PyTuple_GetItem(keys, i), PyTuple_GetItem(records, i), &item) < 0) {
            return -1;
        }
        uint64_t size = put_key_value(NULL, 0, &item);
        at = put_varint(out, put_varint(out, at, (uint64_t)(field << 3 | LENGTH)), size);
        at = out == NULL ? at + size : put_key_value(out, at, &item);
        if (at > INT32_MAX) {
            PyErr_SetString(PyExc_ValueError, "the keys are too large for one message");
            return -1;
        }
    }
    return (Py_ssize_t)at;
}

PyObject *encode_key_values(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    int field;
    PyObject *keys, *records;
    if (!PyArg_ParseTuple(arguments, "iO!O!", &field, &PyTuple_Type, &keys, &PyTuple_Type,
                          &records)) {
        return NULL;
    }
    if (field < 1 || field > FIELD_MAXIMUM || PyTuple_Size(keys) != PyTuple_Size(records)) {
        PyErr_SetString(PyExc_ValueError, "a field from 1 to 15, and a record for each key");
        return NULL;
    }
    /* Tuples and bytes can't change, so the second pass has the same size and can't fail. */
    Py_ssize_t size = put_all(NULL, field, keys, records);
    PyObject *encoded = size < 0 ? NULL : PyBytes_FromStringAndSize(NULL, size);
    if (encoded != NULL) {
        put_all((unsigned char *)PyBytes_AsString(encoded), field, keys, records);
    }
    return encoded;
}
