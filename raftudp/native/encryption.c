/* Decrypts and encrypts datagrams in batches, with the cipher objects that the Python code uses. It
   cuts runs into pieces and joins them again. formats/wire/envelope.py has the format of datagrams,
   and formats/wire/batches.py the Python code that does the same. */

#include "native.h"

#include <string.h>

enum {
    VERSION = 1,
    KEY_ID_AT = 3,
    KEY_ID_BYTES = 4,
    PROCESS_AT = 7,
    PROCESS_BYTES = 16,
    PREFIX_BYTES_MINIMUM = PROCESS_AT + PROCESS_BYTES,
    COUNTER_BYTES = 8,
    NONCE_BYTES = 12,
    CHECKSUM_BYTES = 4,
    WINDOW_BITS = 4096 /* REPLAY_WINDOW_BITS in limits.py */
};

/* ---- the replay window (RFC 6479): a ring of bits, one for each counter */

enum { WORD_BITS = 64, WORDS = WINDOW_BITS / WORD_BITS + 1 };

typedef struct {
    PyObject_HEAD
    uint64_t greatest;
    int is_used;
    uint64_t seen[WORDS];
} ReplayWindow;

/* Record an authentic counter. Returns 0 if it was seen before or is below the window. */
static int accept_counter(ReplayWindow *window, uint64_t counter)
{
    if (!window->is_used || counter > window->greatest) {
        uint64_t first = window->is_used ? window->greatest / WORD_BITS + 1 : 0;
        uint64_t last = counter / WORD_BITS;
        if (last >= WORDS && first < last - WORDS + 1)
            first = last - WORDS + 1;
        for (uint64_t word = first; word <= last; word++)
            window->seen[word % WORDS] = 0;
        window->greatest = counter;
        window->is_used = 1;
    } else if (window->greatest - counter >= WINDOW_BITS) {
        return 0;
    }
    uint64_t *word = &window->seen[counter / WORD_BITS % WORDS];
    uint64_t bit = (uint64_t)1 << (counter % WORD_BITS);
    if (*word & bit)
        return 0;
    *word |= bit;
    return 1;
}

static PyObject *replay_window_accept(PyObject *self, PyObject *counter)
{
    uint64_t number = PyLong_AsUnsignedLongLong(counter);
    if (number == UINT64_MAX && PyErr_Occurred())
        return NULL;
    return PyBool_FromLong(accept_counter((ReplayWindow *)self, number));
}

static PyMethodDef replay_window_methods[] = {
    {"accept", replay_window_accept, METH_O, NULL},
    {NULL, NULL, 0, NULL},
};
static PyType_Slot replay_window_slots[] = {
    {Py_tp_dealloc, free_instance},
    {Py_tp_methods, replay_window_methods},
    {0, NULL},
};
PyType_Spec replay_window_spec = {
    .name = "raftudp.native._native.ReplayWindow",
    .basicsize = sizeof(ReplayWindow),
    .flags = Py_TPFLAGS_DEFAULT,
    .slots = replay_window_slots,
};

/* ---- ciphers */

/* Return a new bytes object with the nonce: the counter after four zeros. */
static PyObject *nonce_of(const char *counter)
{
    char nonce[NONCE_BYTES] = {0};
    memcpy(nonce + NONCE_BYTES - COUNTER_BYTES, counter, COUNTER_BYTES);
    return PyBytes_FromStringAndSize(nonce, NONCE_BYTES);
}

/* Call `cipher.encrypt(nonce, data, header)` or the same with `decrypt`. Takes over `data`. */
static PyObject *call_cipher(PyObject *cipher, PyObject *method, const char *counter,
                             PyObject *data, PyObject *header)
{
    PyObject *nonce = nonce_of(counter), *result = NULL;
    if (nonce != NULL && data != NULL)
        result = PyObject_CallMethodObjArgs(cipher, method, nonce, data, header, NULL);
    Py_XDECREF(nonce);
    Py_XDECREF(data);
    if (result != NULL && !PyBytes_Check(result)) {
        PyErr_SetString(PyExc_TypeError, "a cipher must return bytes");
        Py_CLEAR(result);
    }
    return result;
}

/* Calculate the CRC-32, as `Checksum` in formats/wire/keys.py does. Returns 0 with an exception. */
static int checksum_of(Codec *codec, const void *data, Py_ssize_t size, unsigned char *checksum)
{
    PyObject *number = PyObject_CallFunction(codec->crc32, "N",
                                             PyBytes_FromStringAndSize(data, size));
    if (number == NULL)
        return 0;
    write_big_endian(checksum, PyLong_AsUnsignedLong(number), CHECKSUM_BYTES);
    Py_DECREF(number);
    return !PyErr_Occurred();
}

/* Return the body of a datagram. NULL without an exception: it is not authentic. */
static PyObject *decrypt_body(Codec *codec, PyObject *cipher, const char *data, Py_ssize_t size,
                              int header_bytes)
{
    if ((PyObject *)Py_TYPE(cipher) == codec->checksum) {
        unsigned char checksum[CHECKSUM_BYTES];
        size -= CHECKSUM_BYTES;
        if (size < header_bytes || !checksum_of(codec, data, size, checksum)
            || memcmp(checksum, data + size, CHECKSUM_BYTES) != 0)
            return NULL;
        return PyBytes_FromStringAndSize(data + header_bytes, size - header_bytes);
    }
    PyObject *header = PyBytes_FromStringAndSize(data, header_bytes);
    if (header == NULL)
        return NULL;
    PyObject *body = call_cipher(
        cipher, codec->names[DECRYPT], data + header_bytes - COUNTER_BYTES,
        PyBytes_FromStringAndSize(data + header_bytes, size - header_bytes), header);
    Py_DECREF(header);
    if (body == NULL && PyErr_ExceptionMatches(codec->invalid_tag))
        PyErr_Clear();
    return body;
}

/* Append a datagram: the header, and the encrypted body with its tag. Returns 0 with an exception. */
static int append_datagram(Codec *codec, Writer *writer, PyObject *cipher, PyObject *prefix,
                           uint64_t number, PyObject *body)
{
    if (!PyBytes_Check(prefix) || !PyBytes_Check(body)) {
        PyErr_SetString(PyExc_TypeError, "a prefix and a body must be bytes");
        return 0;
    }
    Py_ssize_t start = writer->used;
    unsigned char counter[COUNTER_BYTES], checksum[CHECKSUM_BYTES];
    write_big_endian(counter, number, COUNTER_BYTES);
    if (!append_bytes(writer, PyBytes_AsString(prefix), PyBytes_Size(prefix))
        || !append_bytes(writer, counter, COUNTER_BYTES))
        return 0;
    if ((PyObject *)Py_TYPE(cipher) == codec->checksum)
        return append_bytes(writer, PyBytes_AsString(body), PyBytes_Size(body))
            && checksum_of(codec, writer->data + start, writer->used - start, checksum)
            && append_bytes(writer, checksum, CHECKSUM_BYTES);
    PyObject *header = PyBytes_FromStringAndSize((char *)writer->data + start, writer->used - start);
    if (header == NULL)
        return 0;
    PyObject *encrypted = call_cipher(cipher, codec->names[ENCRYPT], (char *)counter,
                                      Py_NewRef(body), header);
    int is_done = encrypted != NULL
        && append_bytes(writer, PyBytes_AsString(encrypted), PyBytes_Size(encrypted));
    Py_XDECREF(encrypted);
    Py_DECREF(header);
    return is_done;
}

/* Append (item, address) to a list, and take over `item`. Returns 0 with an exception. */
static int add_result(PyObject *results, PyObject *item, PyObject *address)
{
    PyObject *pair = tuple_of(2, item, Py_NewRef(address));
    int is_done = pair != NULL && PyList_Append(results, pair) == 0;
    Py_XDECREF(pair);
    return is_done;
}

/* ---- decrypting */

/* What the Python code stores for the sender and the prefix of a datagram: new references. */
typedef struct {
    PyObject *process_id, *window, *known;
    const char *prefix;
    int is_moved; /* to the end of the processes */
} Sender;

/* The state of one call of `decrypt`. */
typedef struct {
    Codec *codec;
    PyObject *processes, *joined, *decrypt_other, *decode_other, *results;
    Sender sender;     /* of the latest datagram, if `window` is not NULL */
    PyObject *address; /* of the latest datagram */
    /* The pieces of `sender` that wait for the end of their run. */
    int count, number_at;
    Piece next;        /* what continues the run */
    Py_ssize_t data_bytes;
    PyObject *bodies[RUN_PIECES];
    uint64_t counters[RUN_PIECES];
} Decryption;

static void forget_sender(Sender *sender)
{
    Py_CLEAR(sender->process_id);
    Py_CLEAR(sender->window);
    Py_CLEAR(sender->known);
    sender->is_moved = 0;
}

/* Find the stored sender of a datagram. Returns 0 if its process or prefix is new, or with an
   exception. */
static int find_sender(Codec *codec, PyObject *processes, const char *data, int prefix_bytes,
                       Sender *sender)
{
    sender->prefix = data;
    sender->process_id = PyBytes_FromStringAndSize(data + PROCESS_AT, PROCESS_BYTES);
    if (sender->process_id == NULL)
        return 0;
    PyObject *process = PyDict_GetItemWithError(processes, sender->process_id);
    if (process == NULL)
        return 0;
    PyObject *prefix = PyBytes_FromStringAndSize(data, prefix_bytes);
    PyObject *prefixes = PyObject_GetAttr(process, codec->names[PREFIXES]);
    if (prefix != NULL && prefixes != NULL)
        sender->known = Py_XNewRef(PyDict_GetItemWithError(prefixes, prefix));
    Py_XDECREF(prefix);
    Py_XDECREF(prefixes);
    if (sender->known != NULL)
        sender->window = PyObject_GetAttr(process, codec->names[WINDOW]);
    return sender->window != NULL;
}

static long kind_of(const Sender *sender)
{
    return PyLong_AsLong(PyTuple_GetItem(sender->known, 0));
}

/* Add a DecryptedDatagram of the current sender, and take over `body` and `message`. */
static int add_decrypted(Decryption *self, uint64_t counter, PyObject *body, PyObject *message)
{
    const Sender *sender = &self->sender;
    PyObject *known = sender->known;
    PyObject *decrypted = instance_of(
        self->codec->classes[DECRYPTED_DATAGRAM], 9, Py_NewRef(PyTuple_GetItem(known, 0)),
        Py_NewRef(PyTuple_GetItem(known, 1)), Py_NewRef(PyTuple_GetItem(known, 2)),
        Py_NewRef(PyTuple_GetItem(known, 3)), Py_NewRef(sender->process_id),
        PyBytes_FromStringAndSize(sender->prefix + KEY_ID_AT, KEY_ID_BYTES),
        PyLong_FromUnsignedLongLong(counter), body, message);
    return add_result(self->results, decrypted, self->address);
}

/* Return the message in a body of the current sender, or None if it is not valid. */
static PyObject *message_of(Decryption *self, PyObject *body)
{
    PyObject *message = decode_body(self->codec, (int)kind_of(&self->sender),
                                    (const unsigned char *)PyBytes_AsString(body),
                                    PyBytes_Size(body));
    if (message != NULL || PyErr_Occurred())
        return message;
    return PyObject_CallFunctionObjArgs(self->decode_other, PyTuple_GetItem(self->sender.known, 0),
                                        body, NULL);
}

static int add_single(Decryption *self, uint64_t counter, PyObject *body)
{
    PyObject *message = message_of(self, body);
    return message != NULL && add_decrypted(self, counter, Py_NewRef(body), message);
}

/* Return the Run of the waiting pieces. `first` is the message of the first one. */
static PyObject *join_pieces(Decryption *self, PyObject *first)
{
    Py_ssize_t piece_bytes = self->next.data_bytes, count = PyTuple_Size(first);
    PyObject *data = PyBytes_FromStringAndSize(NULL, self->data_bytes);
    PyObject *fields = data == NULL ? NULL : PyTuple_New(count);
    if (fields == NULL) {
        Py_XDECREF(data);
        return NULL;
    }
    for (int i = 0; i < self->count; i++) {
        Py_ssize_t at = i * piece_bytes;
        Py_ssize_t size = i == self->count - 1 ? self->data_bytes - at : piece_bytes;
        const char *end = PyBytes_AsString(self->bodies[i]) + PyBytes_Size(self->bodies[i]);
        memcpy(PyBytes_AsString(data) + at, end - size, (size_t)size);
    }
    for (Py_ssize_t i = 0; i < count - 1; i++)
        PyTuple_SetItem(fields, i, Py_NewRef(PyTuple_GetItem(first, i)));
    PyTuple_SetItem(fields, count - 1, data);
    PyObject *message = instance_from((PyObject *)Py_TYPE(first), fields);
    return message == NULL ? NULL : instance_of(self->codec->classes[RUN], 2, message,
                                                PyLong_FromSsize_t(piece_bytes));
}

static void forget_pieces(Decryption *self)
{
    while (self->count > 0)
        Py_DECREF(self->bodies[--self->count]);
}

/* Add the waiting pieces to the results. They are a run if the first and the last one are valid,
   because then those between them are valid too. Returns 0 with an exception. */
static int end_run(Decryption *self)
{
    PyObject *first = NULL, *last = NULL;
    int is_done = self->count < 2
        || ((first = message_of(self, self->bodies[0])) != NULL
            && (last = message_of(self, self->bodies[self->count - 1])) != NULL);
    if (last != NULL && PyTuple_Check(last) && PyTuple_Check(first)
        && PyTuple_Size(first) == self->next.count) {
        PyObject *run = join_pieces(self, first);
        is_done = run != NULL
            && add_decrypted(self, self->counters[0], PyBytes_FromStringAndSize("", 0), run);
    } else {
        for (int i = 0; is_done && i < self->count; i++)
            is_done = add_single(self, self->counters[i], self->bodies[i]);
    }
    Py_XDECREF(first);
    Py_XDECREF(last);
    forget_pieces(self);
    return is_done;
}

static int continues_run(const Decryption *self, const Piece *piece)
{
    Py_ssize_t piece_bytes = self->next.data_bytes;
    return self->count > 0 && self->count < RUN_PIECES && self->count < RUN_BYTES / piece_bytes
        && self->data_bytes == self->count * piece_bytes
        && piece->data_bytes <= piece_bytes && piece->count == self->next.count
        && !memcmp(piece->integers, self->next.integers, (size_t)piece->count * sizeof(uint64_t));
}

/* Begin a run if messages of this type are joined. Returns 0 if not, or with an exception. */
static int begin_run(Decryption *self, const Piece *piece)
{
    PyObject *code = PyLong_FromUnsignedLongLong(piece->integers[0]);
    PyObject *position = code == NULL ? NULL : PyDict_GetItemWithError(self->joined, code);
    Py_XDECREF(code);
    long field = position == NULL ? -1 : PyLong_AsLong(position);
    if (field < 0 || field >= piece->count - 1)
        return 0;
    self->number_at = (int)field + 1;
    self->next = *piece;
    self->data_bytes = 0;
    return 1;
}

/* Take the body of an authentic, new datagram. Returns 0 with an exception. */
static int take_body(Decryption *self, uint64_t counter, PyObject *body)
{
    Piece piece;
    int is_piece = read_piece((const unsigned char *)PyBytes_AsString(body), PyBytes_Size(body),
                              &piece) && piece.data_bytes > 0;
    if (!is_piece || !continues_run(self, &piece)) {
        if (!end_run(self))
            return 0;
        if (!is_piece || !begin_run(self, &piece))
            return !PyErr_Occurred() && add_single(self, counter, body);
    }
    self->bodies[self->count] = Py_NewRef(body);
    self->counters[self->count++] = counter;
    self->data_bytes += piece.data_bytes;
    self->next.integers[self->number_at]++;
    return 1;
}

static int refuse(Decryption *self, enum name_index reason)
{
    return end_run(self)
        && add_result(self->results, Py_NewRef(self->codec->names[reason]), self->address);
}

/* Record the counter of an authentic datagram. Returns 0 if it is not new, or with an exception. */
static int is_new_counter(Decryption *self, uint64_t counter)
{
    Sender *sender = &self->sender;
    if (!sender->is_moved) {
        PyObject *moved = PyObject_CallMethodObjArgs(
            self->processes, self->codec->names[MOVE_TO_END], sender->process_id, NULL);
        if (moved == NULL)
            return 0;
        Py_DECREF(moved);
        sender->is_moved = 1;
    }
    PyObject *number = PyLong_FromUnsignedLongLong(counter);
    PyObject *answer = number == NULL ? NULL : PyObject_CallMethodObjArgs(
        sender->window, self->codec->names[ACCEPT], number, NULL);
    int is_new = answer == Py_True;
    Py_XDECREF(number);
    Py_XDECREF(answer);
    return is_new;
}

/* Decrypt one datagram. The Python code gets those of new senders. Returns 0 with an exception. */
static int take_datagram(Decryption *self, const char *data, Py_ssize_t size)
{
    Sender *sender = &self->sender;
    int prefix_bytes = size < PREFIX_BYTES_MINIMUM || data[0] != VERSION ? 0 : (unsigned char)data[1];
    int header_bytes = prefix_bytes + COUNTER_BYTES;
    int has_header = prefix_bytes >= PREFIX_BYTES_MINIMUM && size >= header_bytes;
    if (!has_header || sender->window == NULL || sender->prefix[1] != data[1]
        || memcmp(sender->prefix, data, (size_t)prefix_bytes) != 0) {
        if (!end_run(self))
            return 0;
        forget_sender(sender);
        if (!has_header || !find_sender(self->codec, self->processes, data, prefix_bytes, sender))
            return !PyErr_Occurred() && add_result(
                self->results,
                PyObject_CallFunction(self->decrypt_other, "N", PyBytes_FromStringAndSize(data, size)),
                self->address);
    }
    PyObject *body = decrypt_body(self->codec, PyTuple_GetItem(sender->known, 4), data, size,
                                  header_bytes);
    if (body == NULL)
        return !PyErr_Occurred() && refuse(self, UNAUTHENTICATED);
    uint64_t counter = read_big_endian((const unsigned char *)data + prefix_bytes, COUNTER_BYTES);
    int is_done = is_new_counter(self, counter) ? take_body(self, counter, body)
                                                : !PyErr_Occurred() && refuse(self, REPLAYED);
    Py_DECREF(body);
    return is_done;
}

/* Decrypt a (datagram or segments, address). Returns 0 with an exception. */
static int take_received(Decryption *self, PyObject *received)
{
    PyObject *content, *address;
    Datagrams datagrams;
    if (!PyArg_ParseTuple(received, "OO", &content, &address) || !read_datagrams(content, &datagrams))
        return 0;
    int is_same = self->count == 0 ? 1 : PyObject_RichCompareBool(address, self->address, Py_EQ);
    if (is_same < 0 || (!is_same && !end_run(self)))
        return 0;
    self->address = address;
    do {
        Py_ssize_t size = Py_MIN(datagrams.size, datagrams.segment_bytes);
        if (!take_datagram(self, datagrams.data, size))
            return 0;
        datagrams.data += size;
        datagrams.size -= size;
    } while (datagrams.size > 0);
    return 1;
}

/* decrypt(datagrams, processes, joined, decrypt_other, decode_other) -> a list of (DecryptedDatagram
   or the reason for a refusal, address). `joined` has the position of the field `number` by type
   code. `decrypt_other` gets the datagrams of new senders, in order. */
PyObject *codec_decrypt(PyObject *codec, PyObject *arguments)
{
    Decryption self;
    PyObject *list;
    if (!PyArg_ParseTuple(arguments, "OO!O!OO", &list, &PyDict_Type, &self.processes, &PyDict_Type,
                          &self.joined, &self.decrypt_other, &self.decode_other))
        return NULL;
    self.codec = (Codec *)codec;
    self.sender = (Sender){0};
    self.count = 0;
    PyObject *received = PySequence_Tuple(list); /* keeps all bytes and addresses until the end */
    self.results = received == NULL ? NULL : PyList_New(0);
    int is_done = self.results != NULL;
    for (Py_ssize_t i = 0; is_done && i < PyTuple_Size(received); i++)
        is_done = take_received(&self, PyTuple_GetItem(received, i));
    if (!is_done || !end_run(&self))
        Py_CLEAR(self.results);
    forget_pieces(&self);
    forget_sender(&self.sender);
    Py_XDECREF(received);
    return self.results;
}

/* ---- encrypting */

/* The state of one call of `encrypt`. */
typedef struct {
    Codec *codec;
    PyObject *cipher, *encode_other, *results;
    uint64_t counter;
    PyObject *prefix, *address; /* of the current message */
    Writer writer;              /* the datagrams that are not in `results` yet */
} Encryption;

/* Read a Run: its message, and that message's data. Returns the number of its pieces, or -1 with an
   exception. */
static Py_ssize_t read_run(PyObject *run, PyObject **message, PyObject **data, Py_ssize_t *piece_bytes)
{
    if (!PyArg_ParseTuple(run, "O!n", &PyTuple_Type, message, piece_bytes))
        return -1;
    Py_ssize_t count = PyTuple_Size(*message);
    *data = count < 2 || count > PIECE_INTEGERS_MAXIMUM ? NULL : PyTuple_GetItem(*message, count - 1);
    if (*data == NULL || !PyBytes_Check(*data) || *piece_bytes < 1) {
        PyErr_SetString(PyExc_ValueError, "a run needs a message that ends with bytes, and a size");
        return -1;
    }
    return PyBytes_Size(*data) / *piece_bytes + (PyBytes_Size(*data) % *piece_bytes != 0);
}

/* Fill the integers of a piece. Returns the position of its number, or -1 with an exception. */
static Py_ssize_t read_integers(Codec *codec, PyObject *message, Piece *piece)
{
    PyObject *code = PyObject_GetItem(codec->codes, (PyObject *)Py_TYPE(message));
    piece->count = (int)PyTuple_Size(message);
    for (int i = 0; i < piece->count && !PyErr_Occurred(); i++)
        piece->integers[i] = PyLong_AsUnsignedLongLong(i == 0 ? code : PyTuple_GetItem(message, i - 1));
    Py_XDECREF(code);
    PyObject *names = PyErr_Occurred() ? NULL : PyObject_GetAttr(message, codec->names[FIELD_NAMES]);
    Py_ssize_t field = names == NULL ? -1 : PySequence_Index(names, codec->names[NUMBER_FIELD]);
    Py_XDECREF(names);
    if (field >= piece->count - 1)
        PyErr_SetString(PyExc_ValueError, "the number of a piece must come before its data");
    return PyErr_Occurred() ? -1 : field + 1;
}

/* Move the first `size` bytes from the writer to the results. Returns 0 with an exception. */
static int add_datagrams(Encryption *self, Py_ssize_t size, Py_ssize_t segment_bytes)
{
    Writer *writer = &self->writer;
    PyObject *content = PyBytes_FromStringAndSize((char *)writer->data, size);
    if (content != NULL && size > segment_bytes)
        content = instance_of(self->codec->classes[SEGMENTS], 2, content,
                              PyLong_FromSsize_t(segment_bytes));
    writer->used -= size;
    memmove(writer->data, writer->data + size, (size_t)writer->used);
    return add_result(self->results, content, self->address);
}

/* Encrypt a body into the writer, and take it over. NULL stands for an exception. */
static int encrypt_body(Encryption *self, PyObject *body)
{
    int is_done = body != NULL && append_datagram(self->codec, &self->writer, self->cipher,
                                                  self->prefix, self->counter++, body);
    Py_XDECREF(body);
    return is_done;
}

/* Encrypt the pieces of a run as segments. A datagram that is larger than the one before it begins
   new segments: CBOR needs more bytes for the numbers from 24, 256 and 65,536 on. */
static int encrypt_run(Encryption *self, PyObject *run)
{
    PyObject *message, *data;
    Piece piece;
    Py_ssize_t piece_bytes, segment_bytes = 0, count = read_run(run, &message, &data, &piece_bytes);
    Py_ssize_t number_at = count < 0 ? -1 : read_integers(self->codec, message, &piece);
    if (number_at < 0)
        return 0;
    for (Py_ssize_t i = 0; i < count; i++, piece.integers[number_at]++) {
        Py_ssize_t before = self->writer.used;
        piece.data_bytes = Py_MIN(piece_bytes, PyBytes_Size(data) - i * piece_bytes);
        if (!encrypt_body(self, encode_piece(&piece, PyBytes_AsString(data) + i * piece_bytes)))
            return 0;
        Py_ssize_t size = self->writer.used - before;
        int is_next_segment = before > 0 && size <= segment_bytes && before + size <= GSO_BYTES
            && before < GSO_DATAGRAMS * segment_bytes;
        if (before > 0 && !is_next_segment && !add_datagrams(self, before, segment_bytes))
            return 0;
        if (!is_next_segment)
            segment_bytes = size;
    }
    return count == 0 || add_datagrams(self, self->writer.used, segment_bytes);
}

static int is_run(Codec *codec, PyObject *message)
{
    return (PyObject *)Py_TYPE(message) == codec->classes[RUN];
}

static int encrypt_message(Encryption *self, PyObject *message)
{
    if (is_run(self->codec, message))
        return encrypt_run(self, message);
    PyObject *body = PyBytes_CheckExact(message) ? Py_NewRef(message)
                                                 : encode_message(self->codec, message);
    if (body == NULL && !PyErr_Occurred())
        body = PyObject_CallFunctionObjArgs(self->encode_other, message, NULL);
    return encrypt_body(self, body) && add_datagrams(self, self->writer.used, self->writer.used);
}

/* Reserve one counter for each datagram of these messages. Returns 0 with an exception. */
static int reserve_counters(Encryption *self, PyObject *messages, PyObject *take_counters)
{
    Py_ssize_t total = 0, piece_bytes;
    for (Py_ssize_t i = 0; i < PyTuple_Size(messages); i++) {
        PyObject *route, *content, *message, *data;
        if (!PyArg_ParseTuple(PyTuple_GetItem(messages, i), "O!O", &PyTuple_Type, &route, &content))
            return 0;
        Py_ssize_t count =
            is_run(self->codec, content) ? read_run(content, &message, &data, &piece_bytes) : 1;
        if (count < 0)
            return 0;
        total += count;
    }
    PyObject *first = PyObject_CallFunction(take_counters, "n", total);
    if (first != NULL)
        self->counter = PyLong_AsUnsignedLongLong(first);
    Py_XDECREF(first);
    return !PyErr_Occurred();
}

/* encrypt(cipher, take_counters, messages, prefixes, encode_other) -> a list of (datagram or segments,
   address). Each message is ((address, key), message or encoded message or run), and `prefixes` has
   the prefix for each key. */
PyObject *codec_encrypt(PyObject *codec, PyObject *arguments)
{
    Encryption self;
    PyObject *take_counters, *sequence, *prefixes;
    if (!PyArg_ParseTuple(arguments, "OOOOO", &self.cipher, &take_counters, &sequence, &prefixes,
                          &self.encode_other))
        return NULL;
    self.codec = (Codec *)codec;
    start_writer(&self.writer);
    PyObject *messages = PySequence_Tuple(sequence);
    int is_reserved = messages != NULL && reserve_counters(&self, messages, take_counters);
    self.results = is_reserved ? PyList_New(0) : NULL;
    for (Py_ssize_t i = 0; self.results != NULL && i < PyTuple_Size(messages); i++) {
        PyObject *key, *message;
        self.prefix = NULL;
        if (!PyArg_ParseTuple(PyTuple_GetItem(messages, i), "(OO)O", &self.address, &key, &message)
            || (self.prefix = PyObject_GetItem(prefixes, key)) == NULL
            || !encrypt_message(&self, message))
            Py_CLEAR(self.results);
        Py_XDECREF(self.prefix);
    }
    free_writer(&self.writer);
    Py_XDECREF(messages);
    return self.results;
}
