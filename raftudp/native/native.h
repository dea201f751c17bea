/* What the files of this module share. raftudp/native/README.md explains the module. */

#ifndef RAFTUDP_NATIVE_H
#define RAFTUDP_NATIVE_H

#ifndef Py_LIMITED_API
#define Py_LIMITED_API 0x030B0000 /* one binary for Python 3.11 and later */
#endif

#include <Python.h>
#include <stdint.h>

/* Must be equal to INTERFACE in __init__.py. Increase both if a function or its arguments change. */
#define INTERFACE 13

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

/* GSO_DATAGRAMS_MAXIMUM and GSO_BYTES_MAXIMUM in limits.py, and the limits in
   core/congestion/runs.py. */
enum { GSO_DATAGRAMS = 64, GSO_BYTES = 65000 };
enum { RUN_PIECES = 256, RUN_BYTES = 260000 };

/* What a datagram's body can be. The numbers are those of `Kind` in formats/wire/envelope.py. */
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

/* Reading CBOR. */
typedef struct {
    const unsigned char *at, *end;
} Reader;

enum major { NUMBER = 0, BYTES = 2, TEXT = 3, ARRAY = 4, SIMPLE = 7 };
enum { FALSE_BYTE = 0xF4, TRUE_BYTE = 0xF5, NULL_BYTE = 0xF6 };

/* Read the head of a value of this type: a number, a length or a count. Returns 0 if it is another
   type, incomplete, or greater than `maximum`. */
int read_head(Reader *reader, enum major major, uint64_t maximum, uint64_t *value);
/* The size of the shortest head with this number. */
Py_ssize_t size_of_head(uint64_t value);

/* Commands. The numbers are those of formats/encoding/records.py, formats/encoding/keyspace.py and
   core/store/keys/commands.py. Only EXISTS_TARGET is in no format: it is 1 for a key that
   exists. */
enum code {
    PUT_CODE = 1, DELETE_CODE, COMPARE_AND_SET_CODE, TRANSACTION_CODE, PLAIN_PUT_CODE = 12, TXN_CODE
};
enum element { TXN, COMPARE, RANGE, PUT_KEY, DELETE_RANGE, ELEMENT_COUNT };
enum target { VERSION_TARGET = 1, CREATE_TARGET, MOD_TARGET, VALUE_TARGET, LEASE_TARGET, EXISTS_TARGET };
enum relation { EQUAL, GREATER, LESS, NOT_EQUAL };
enum {
    CLIENT_BYTES = 16,
    SMALL_WRITE_PARTS = 16,   /* SMALL_WRITE_PARTS_MAXIMUM in limits.py */
    SMALL_RECORD_BYTES = 8192 /* for larger values, copying takes most of the time */
};

typedef struct {
    const char *data; /* borrowed */
    Py_ssize_t size;
} Bytes;

/* A comparison or a step. */
typedef struct {
    int kind;             /* an `element` */
    int target, relation; /* of a comparison */
    Bytes key, value;
    uint64_t number;      /* the operand of a comparison, or the lease of a put */
} WritePart;

/* Any small write, as a transaction: its comparisons, the steps if all hold, and the steps if not. */
typedef struct {
    const char *client_id;
    uint64_t opened_at, sequence, first_incomplete;
    int code;
    int compares, success, failure; /* how many parts of each there are, in this order */
    WritePart parts[SMALL_WRITE_PARTS];
} SmallWrite;

static inline int count_parts(const SmallWrite *write)
{
    return write->compares + write->success + write->failure;
}

static inline int is_put(const SmallWrite *write)
{
    return write->code == PUT_CODE || write->code == PLAIN_PUT_CODE;
}

/* Returns 0 if the command is not a valid small write. `write` refers to the bytes of `data`. */
int read_small_write(PyObject *data, SmallWrite *write);
/* Negative, zero or positive, in the order of Python's bytes. */
int compare_bytes(Bytes one, Bytes other);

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

/* The size of what comes before the value in a record of core/store/keys/records.py. It may be
   above the size of the record, which is not valid then. */
enum { SHORT_HEAD_BYTES = 8, LONG_HEAD_BYTES = 40, LONG_FLAG = 64 };
static inline Py_ssize_t head_bytes(const char *record, Py_ssize_t size)
{
    return size > 0 && (record[0] & LONG_FLAG) ? LONG_HEAD_BYTES : SHORT_HEAD_BYTES;
}

uint64_t read_big_endian(const unsigned char *data, int size);
void write_big_endian(unsigned char *data, uint64_t value, int size);

/* A type's destructor: release its memory, and the type itself, which is allocated on the heap. */
void free_instance(PyObject *self);

extern PyType_Spec codec_spec, replay_window_spec, datagram_socket_spec, write_applier_spec;
PyObject *codec_decrypt(PyObject *self, PyObject *arguments);
PyObject *codec_encrypt(PyObject *self, PyObject *arguments);
PyObject *decode_transaction(PyObject *module, PyObject *arguments);
PyObject *encode_cbor(PyObject *module, PyObject *value);
PyObject *encode_key_values(PyObject *module, PyObject *arguments);

#endif
