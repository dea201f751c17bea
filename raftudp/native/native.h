/* What the files of this module share. raftudp/native/README.md explains the module. */

#ifndef RAFTUDP_NATIVE_H
#define RAFTUDP_NATIVE_H

#ifndef Py_LIMITED_API
#define Py_LIMITED_API 0x030B0000 /* one binary for Python 3.11 and later */
#endif

#include <Python.h>
#include <stdint.h>

/* Must be equal to INTERFACE in __init__.py. Increase both if a function or its arguments change. */
#define INTERFACE 12

/* Names that are looked up often: attributes, methods, and reasons for a refusal. */
enum name_index {
    PREFIXES, WINDOW, ACCEPT, MOVE_TO_END, DECRYPT, ENCRYPT, REPLAYED, UNAUTHENTICATED, FIELD_NAMES,
    NUMBER_FIELD, NAME_COUNT
};

/* The Python classes and limits that messages need. Filled once by Codec() and never changed. */
enum class_index {
    WRITE, READ, GET_REQUEST, WRITTEN, WRITE_RESULT, READ_ANSWER, GET_RESULT, LONG_GET_RESULT,
    APPEND_ENTRIES, APPEND_ENTRIES_RESPONSE, ENTRY, DECRYPTED_DATAGRAM, PART, RANGE_PAGE, PAGE,
    RUN, SEGMENTS, ENTRY_PIECE, ENTRY_PIECES_RECEIVED, PARTS_ARRIVED, ARRIVED_PARTS, CLASS_COUNT
};
enum limit_index {
    COMMANDS_PER_REQUEST, COMMAND_BYTES, KEY_BYTES, VALUE_BYTES, ENTRIES_PER_MESSAGE,
    PARTS, MESSAGE_BYTES, PART_DATA_BYTES, LIST_ITEMS, ENTRY_PIECES, ENTRY_RUNS,
    TRANSFERS_PER_ACKNOWLEDGEMENT, LIMIT_COUNT
};
typedef struct {
    PyObject_HEAD
    PyObject *classes[CLASS_COUNT];
    uint64_t limits[LIMIT_COUNT];
    PyObject *outcomes;      /* tuple(Outcome), by number */
    PyObject *command_kind;  /* EntryKind.COMMAND */
    PyObject *no_failure;    /* Failure.NONE */
    PyObject *codes;         /* dict: message class -> type code */
    PyObject *invalid_tag;   /* cryptography's exception for a datagram that is not authentic */
    PyObject *checksum;      /* the class that stands in for a cipher without keys */
    PyObject *crc32;         /* zlib.crc32 */
    PyObject *names[NAME_COUNT];
} Codec;

/* GSO_DATAGRAMS_MAXIMUM and GSO_BYTES_MAXIMUM in limits.py, and the limits in congestion/runs.py. */
enum { GSO_DATAGRAMS = 64, GSO_BYTES = 65000 };
enum { RUN_PIECES = 256, RUN_BYTES = 260000 };

/* What a datagram's body can be. The numbers are those of `Kind` in wire/envelope.py. */
enum kind { SERVER = 1, REQUEST = 2, ANSWER = 3 };

/* Return a tuple, or an instance of a NamedTuple class, from `count` new references, which it takes
   over. If one of them is NULL, release the others and return NULL with that one's exception. */
PyObject *tuple_of(int count, ...);
PyObject *instance_of(PyObject *class, int count, ...);
/* The same from a tuple, which it takes over. */
PyObject *instance_from(PyObject *class, PyObject *fields);

/* Decode the body of an authentic datagram. NULL without an exception: not a common message, or not
   valid; the Python code decides. */
PyObject *decode_body(Codec *codec, int kind, const unsigned char *body, Py_ssize_t size);

/* Encode a message. NULL without an exception: has a field that only the Python code can encode. */
PyObject *encode_message(Codec *codec, PyObject *message);

/* A body that has the form of a piece: a type code and other integers, then a byte string. */
enum { PIECE_INTEGERS_MAXIMUM = 12 };
typedef struct {
    uint64_t integers[PIECE_INTEGERS_MAXIMUM];
    int count;
    Py_ssize_t data_bytes; /* the data is the end of the body */
} Piece;

/* Returns 0 if the body has another form. It checks no limits of the message. */
int read_piece(const unsigned char *body, Py_ssize_t size, Piece *piece);
/* Return the body of a piece. */
PyObject *encode_piece(const Piece *piece, const char *data);

/* A buffer that grows. */
typedef struct {
    unsigned char *data;
    Py_ssize_t used, size;
    unsigned char first[2048]; /* `data` points here until more is needed */
} Writer;

void start_writer(Writer *writer);
/* Returns 0 with an exception. */
int append_bytes(Writer *writer, const void *data, Py_ssize_t size);
void free_writer(Writer *writer);

/* Read bytes, which are one datagram, or `Segments`. Returns 0 with an exception for anything else. */
typedef struct {
    const char *data;
    Py_ssize_t size, segment_bytes;
} Datagrams;
int read_datagrams(PyObject *object, Datagrams *datagrams);

/* The size of what comes before the value in a record of store/keys/records.py. It may be above
   the size of the record, which is not valid then. */
enum { SHORT_HEAD_BYTES = 8, LONG_HEAD_BYTES = 40, LONG_FLAG = 64 };
static inline Py_ssize_t head_bytes(const char *record, Py_ssize_t size)
{
    return size > 0 && (record[0] & LONG_FLAG) ? LONG_HEAD_BYTES : SHORT_HEAD_BYTES;
}

uint64_t read_big_endian(const unsigned char *data, int size);
void write_big_endian(unsigned char *data, uint64_t value, int size);

/* A type's destructor: release its memory, and the type itself, which is allocated on the heap. */
void free_instance(PyObject *self);

extern PyType_Spec codec_spec, replay_window_spec, datagram_socket_spec, put_applier_spec;
PyObject *codec_decrypt(PyObject *self, PyObject *arguments);
PyObject *codec_encrypt(PyObject *self, PyObject *arguments);
PyObject *decode_transaction(PyObject *module, PyObject *arguments);
PyObject *encode_cbor(PyObject *module, PyObject *value);
PyObject *encode_key_values(PyObject *module, PyObject *arguments);

#endif
