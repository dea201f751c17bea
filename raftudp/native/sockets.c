/* Receives and sends UDP datagrams in batches. system/network/udp.py has the Python code that does
   the same, and that handles all errors. */

#define _GNU_SOURCE
#include "native.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

enum {
    BATCH = 32,                 /* messages of one system call */
    VECTORS = 256,              /* datagrams of one system call; a message can have several (GSO) */
    DATAGRAM_BYTES = 65535,     /* the largest that UDP has */
    INFO_BYTES_MAXIMUM = 20,    /* struct in6_pktinfo */
    PEERS_MAXIMUM = 4096,       /* remembered addresses */
    UDP_SEGMENT_OPTION = 103,   /* old headers do not have these three */
    UDP_GRO_OPTION = 104,
    RXQ_OVFL_OPTION = 40
};

/* A peer's address as the kernel takes it, and the packet info with this machine's address. */
typedef struct {
    struct sockaddr_in6 name; /* or a sockaddr_in */
    uint32_t name_bytes, info_bytes;
    unsigned char info[INFO_BYTES_MAXIMUM];
} Peer;

typedef union {
    char bytes[2 * CMSG_SPACE(sizeof(uint32_t)) + CMSG_SPACE(INFO_BYTES_MAXIMUM)];
    struct cmsghdr alignment;
} Control;

/* The arguments of one system call. */
typedef struct {
    struct mmsghdr messages[BATCH];
    struct iovec vectors[VECTORS];
    struct sockaddr_in6 names[BATCH];
    Control controls[BATCH];
} Batch;

typedef struct {
    PyObject_HEAD
    int descriptor, is_ipv6;
    int is_busy;             /* a call uses `batch` and `received`, perhaps without the GIL */
    unsigned int kernel_drops;
    int slots;               /* for how many datagrams `received` has room */
    char *received;
    Batch *batch;
    PyObject *names;         /* dict: a received Peer as bytes -> its address in Python */
    PyObject *peers;         /* dict: an address in Python -> its Peer as bytes */
    PyObject *pair;          /* pair(address, packet info) -> the address in Python */
    PyObject *report_error;  /* called with the errno of a failed receive */
    PyObject *segments;      /* the class Segments */
} DatagramSocket;

int read_datagrams(PyObject *object, Datagrams *datagrams)
{
    PyObject *data = object;
    if (PyBytes_Check(object)) {
        datagrams->segment_bytes = PyBytes_Size(data);
    } else if (!PyTuple_Check(object)
               || !PyArg_ParseTuple(object, "Sn", &data, &datagrams->segment_bytes)
               || datagrams->segment_bytes < 1) {
        PyErr_SetString(PyExc_TypeError, "datagrams must be bytes or Segments");
        return 0;
    }
    datagrams->data = PyBytes_AsString(data);
    datagrams->size = PyBytes_Size(data);
    return 1;
}

/* Start to use the buffers. Returns 0 with an exception if another thread uses them. */
static int enter(DatagramSocket *self)
{
    if (self->is_busy)
        PyErr_SetString(PyExc_RuntimeError, "another thread uses this socket");
    return self->is_busy ? 0 : (self->is_busy = 1);
}

/* ---- receiving */

static int make_room(DatagramSocket *self, int slots)
{
    if (slots <= self->slots)
        return 1;
    PyMem_Free(self->received);
    self->slots = 0;
    self->received = PyMem_Malloc((size_t)slots * DATAGRAM_BYTES);
    if (self->received == NULL) {
        PyErr_NoMemory();
        return 0;
    }
    self->slots = slots;
    return 1;
}

/* Read the ancillary data of a received message. Returns the size of its datagrams if the kernel has
   joined several, otherwise 0. */
static int read_control(DatagramSocket *self, struct msghdr *message, Peer *peer)
{
    int segment_bytes = 0;
    int level = self->is_ipv6 ? IPPROTO_IPV6 : IPPROTO_IP;
    int type = self->is_ipv6 ? IPV6_PKTINFO : IP_PKTINFO;
    for (struct cmsghdr *item = CMSG_FIRSTHDR(message); item; item = CMSG_NXTHDR(message, item)) {
        size_t size = item->cmsg_len - CMSG_LEN(0);
        if (item->cmsg_level == level && item->cmsg_type == type && size <= INFO_BYTES_MAXIMUM) {
            memcpy(peer->info, CMSG_DATA(item), size);
            peer->info_bytes = (uint32_t)size;
        } else if (item->cmsg_level == SOL_SOCKET && item->cmsg_type == RXQ_OVFL_OPTION
                   && size == sizeof self->kernel_drops) {
            memcpy(&self->kernel_drops, CMSG_DATA(item), size);
        } else if (item->cmsg_level == IPPROTO_UDP && item->cmsg_type == UDP_GRO_OPTION
                   && size == sizeof segment_bytes) {
            memcpy(&segment_bytes, CMSG_DATA(item), size);
        }
    }
    return segment_bytes;
}

/* Return the address as Python's socket module does: (host, port), for IPv6 with two more numbers. */
static PyObject *address_of(const Peer *peer)
{
    char host[INET6_ADDRSTRLEN] = "";
    if (peer->name.sin6_family == AF_INET6) {
        inet_ntop(AF_INET6, &peer->name.sin6_addr, host, sizeof host);
        return Py_BuildValue("siII", host, ntohs(peer->name.sin6_port),
                             ntohl(peer->name.sin6_flowinfo), peer->name.sin6_scope_id);
    }
    struct sockaddr_in name;
    memcpy(&name, &peer->name, sizeof name);
    inet_ntop(AF_INET, &name.sin_addr, host, sizeof host);
    return Py_BuildValue("si", host, ntohs(name.sin_port));
}

/* Return the sender's address, which is the same object as before if it is remembered. */
static PyObject *sender_of(DatagramSocket *self, const Peer *peer)
{
    PyObject *key = PyBytes_FromStringAndSize((const char *)peer, sizeof *peer);
    if (key == NULL)
        return NULL;
    PyObject *address = Py_XNewRef(PyDict_GetItemWithError(self->names, key));
    if (address == NULL && !PyErr_Occurred()) {
        address = address_of(peer);
        if (address != NULL && peer->info_bytes > 0) {
            PyObject *plain = address;
            PyObject *info = PyBytes_FromStringAndSize((char *)peer->info, peer->info_bytes);
            address = info == NULL
                ? NULL : PyObject_CallFunctionObjArgs(self->pair, plain, info, NULL);
            Py_XDECREF(info);
            Py_DECREF(plain);
        }
        if (PyDict_Size(self->names) >= PEERS_MAXIMUM)
            PyDict_Clear(self->names);
        if (address != NULL && PyDict_SetItem(self->names, key, address) < 0)
            Py_CLEAR(address);
    }
    Py_DECREF(key);
    return address;
}

/* Receive up to `wanted` datagrams. Returns their number, or -1 with errno. */
static int receive_some(DatagramSocket *self, int wanted)
{
    Batch *batch = self->batch;
    for (int i = 0; i < wanted; i++) {
        batch->vectors[i] = (struct iovec){self->received + (size_t)i * DATAGRAM_BYTES, DATAGRAM_BYTES};
        batch->messages[i].msg_hdr = (struct msghdr){
            .msg_name = &batch->names[i], .msg_namelen = sizeof batch->names[i],
            .msg_iov = &batch->vectors[i], .msg_iovlen = 1,
            .msg_control = &batch->controls[i], .msg_controllen = sizeof batch->controls[i],
        };
    }
    int received;
    Py_BEGIN_ALLOW_THREADS
    received = recvmmsg(self->descriptor, batch->messages, (unsigned int)wanted, MSG_DONTWAIT, NULL);
    Py_END_ALLOW_THREADS
    return received;
}

/* Append message number `i` of the batch to `datagrams`. Returns the number of its datagrams, or 0
   with an exception. */
static int take_received(DatagramSocket *self, int i, PyObject *datagrams)
{
    struct mmsghdr *message = &self->batch->messages[i];
    Peer peer;
    memset(&peer, 0, sizeof peer); /* all bytes count, because they are the key of a dictionary */
    peer.name_bytes = message->msg_hdr.msg_namelen;
    if (peer.name_bytes > sizeof peer.name)
        peer.name_bytes = sizeof peer.name;
    memcpy(&peer.name, &self->batch->names[i], peer.name_bytes);
    int segment_bytes = read_control(self, &message->msg_hdr, &peer), size = (int)message->msg_len;
    int count = segment_bytes > 0 && size > segment_bytes ? (size - 1) / segment_bytes + 1 : 1;
    PyObject *content = PyBytes_FromStringAndSize(self->received + (size_t)i * DATAGRAM_BYTES, size);
    if (content != NULL && count > 1)
        content = instance_of(self->segments, 2, content, PyLong_FromLong(segment_bytes));
    PyObject *datagram = content == NULL ? NULL : tuple_of(2, content, sender_of(self, &peer));
    int is_done = datagram != NULL && PyList_Append(datagrams, datagram) == 0;
    Py_XDECREF(datagram);
    return is_done ? count : 0;
}

/* receive(enough, per_message) -> a list of (datagram or segments, address). It stops when it has
   `enough` datagrams, and expects up to `per_message` of them in each message of the kernel. An error
   counts as a datagram, so that a socket with constant errors does not block the caller. */
static PyObject *socket_receive(PyObject *object, PyObject *arguments)
{
    DatagramSocket *self = (DatagramSocket *)object;
    int left, per_message;
    if (!PyArg_ParseTuple(arguments, "ii", &left, &per_message) || !enter(self))
        return NULL;
    PyObject *datagrams = PyList_New(0);
    while (datagrams != NULL && left > 0) {
        int wanted = Py_MIN((left - 1) / Py_MAX(per_message, 1) + 1, BATCH);
        int received = make_room(self, wanted) ? receive_some(self, wanted) : 0;
        if (received < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
            break;
        if (received < 0) {
            PyObject *done = PyObject_CallFunction(self->report_error, "i", errno);
            Py_XDECREF(done);
            left--;
        }
        for (int i = 0; i < received && !PyErr_Occurred(); i++)
            left -= take_received(self, i, datagrams);
        if (PyErr_Occurred())
            Py_CLEAR(datagrams);
        if (received >= 0 && received < wanted)
            break;
    }
    self->is_busy = 0;
    return datagrams;
}

/* ---- sending */

/* Fill a Peer from an address in Python. Returns 0, perhaps with an exception, if it is none that
   the kernel takes directly. */
static int read_address(DatagramSocket *self, PyObject *address, Peer *peer)
{
    const char *host;
    unsigned int port, flow = 0, scope = 0;
    memset(peer, 0, sizeof *peer);
    if (!PyTuple_Check(address))
        return 0;
    PyObject *plain = PyTuple_Size(address) == 4 ? PyTuple_GetItem(address, 2) : NULL;
    if (plain != NULL && PyTuple_Check(plain)) { /* an AddressPair */
        PyObject *info = PyTuple_GetItem(address, 3);
        if (!PyBytes_Check(info) || PyBytes_Size(info) > INFO_BYTES_MAXIMUM)
            return 0;
        peer->info_bytes = (uint32_t)PyBytes_Size(info);
        memcpy(peer->info, PyBytes_AsString(info), peer->info_bytes);
        address = plain;
    }
    if (!PyArg_ParseTuple(address, "sI|II", &host, &port, &flow, &scope) || port > UINT16_MAX)
        return 0;
    if (self->is_ipv6) {
        peer->name = (struct sockaddr_in6){
            .sin6_family = AF_INET6, .sin6_port = htons((uint16_t)port),
            .sin6_flowinfo = htonl(flow), .sin6_scope_id = scope,
        };
        peer->name_bytes = sizeof(struct sockaddr_in6);
        return inet_pton(AF_INET6, host, &peer->name.sin6_addr) == 1;
    }
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    int is_address = inet_pton(AF_INET, host, &name.sin_addr) == 1;
    memcpy(&peer->name, &name, sizeof name);
    peer->name_bytes = sizeof name;
    return is_address;
}

/* Return the remembered Peer of an address: a borrowed reference, valid until `peers` is cleared.
   NULL without an exception: the Python code must send to it. */
static const Peer *peer_of(DatagramSocket *self, PyObject *address)
{
    PyObject *known = PyDict_GetItemWithError(self->peers, address);
    if (known == NULL && !PyErr_Occurred()) {
        Peer peer;
        if (!read_address(self, address, &peer)) {
            PyErr_Clear();
            return NULL;
        }
        known = PyBytes_FromStringAndSize((const char *)&peer, sizeof peer);
        if (known == NULL || PyDict_SetItem(self->peers, address, known) < 0) {
            Py_XDECREF(known);
            return NULL;
        }
        Py_DECREF(known); /* the dictionary keeps it */
    }
    return known == NULL ? NULL : (const Peer *)PyBytes_AsString(known);
}

static void add_control(struct msghdr *message, int level, int type, const void *data, size_t size)
{
    struct cmsghdr *item =
        (struct cmsghdr *)((char *)message->msg_control + message->msg_controllen);
    item->cmsg_level = level;
    item->cmsg_type = type;
    item->cmsg_len = CMSG_LEN(size);
    memcpy(CMSG_DATA(item), data, size);
    message->msg_controllen += CMSG_SPACE(size);
}

/* Add a message for the datagram at `position`, and with GSO for those after it that can be sent in
   the same message: of the same size to the same peer; the last may be shorter. Segments are a message
   of their own. Returns the number of items, or 0 if the Python code must send this one. */
static int add_message(DatagramSocket *self, PyObject *datagrams, Py_ssize_t position, int use_gso,
                       int number, int vectors_used)
{
    Batch *batch = self->batch;
    struct msghdr *message = &batch->messages[number].msg_hdr;
    const Peer *first = NULL;
    size_t first_bytes = 0, total = 0;
    int is_segments = 0;
    int count = 0, maximum = use_gso ? GSO_DATAGRAMS : 1;
    if (maximum > VECTORS - vectors_used)
        maximum = VECTORS - vectors_used;
    for (; !is_segments && count < maximum && position + count < PyTuple_Size(datagrams); count++) {
        PyObject *datagram = PyTuple_GetItem(datagrams, position + count), *data, *address;
        Datagrams content;
        if (!PyArg_ParseTuple(datagram, "OO", &data, &address) || !read_datagrams(data, &content))
            return 0;
        size_t size = (size_t)content.size;
        if (content.size > content.segment_bytes) {
            if (count > 0 || !use_gso || size > GSO_BYTES)
                break;
            is_segments = 1;
        }
        const Peer *peer = peer_of(self, address);
        if (count == 0) {
            first = peer;
            first_bytes = (size_t)content.segment_bytes;
        }
        total += size;
        if (peer == NULL || peer != first || (count > 0 && (size > first_bytes || total > GSO_BYTES)))
            break;
        batch->vectors[vectors_used + count] = (struct iovec){(void *)content.data, size};
        if (size < first_bytes) {
            count++;
            break;
        }
    }
    if (count == 0 || PyErr_Occurred())
        return 0;
    memset(&batch->controls[number], 0, sizeof batch->controls[number]);
    *message = (struct msghdr){
        .msg_name = (void *)&first->name, .msg_namelen = first->name_bytes,
        .msg_iov = &batch->vectors[vectors_used], .msg_iovlen = (size_t)count,
        .msg_control = &batch->controls[number],
    };
    if (count > 1 || is_segments)
        add_control(message, IPPROTO_UDP, UDP_SEGMENT_OPTION, &(uint16_t){(uint16_t)first_bytes}, 2);
    if (first->info_bytes > 0)
        add_control(message, self->is_ipv6 ? IPPROTO_IPV6 : IPPROTO_IP,
                    self->is_ipv6 ? IPV6_PKTINFO : IP_PKTINFO, first->info, first->info_bytes);
    return count;
}

/* Send the prepared messages. Returns how many were sent before the first error. */
static int send_some(DatagramSocket *self, int count)
{
    int sent = 0;
    Py_BEGIN_ALLOW_THREADS
    while (sent < count) {
        int more = sendmmsg(self->descriptor, self->batch->messages + sent,
                            (unsigned int)(count - sent), MSG_DONTWAIT);
        if (more <= 0)
            break;
        sent += more;
    }
    Py_END_ALLOW_THREADS
    return sent;
}

/* send(datagrams, position, use_gso) -> the position of the first datagram that was not sent. The
   Python code sends that one, and handles its error. `datagrams` is a sequence of (datagram or
   segments, address). */
static PyObject *socket_send(PyObject *object, PyObject *arguments)
{
    DatagramSocket *self = (DatagramSocket *)object;
    PyObject *sequence;
    Py_ssize_t position;
    int use_gso, is_complete = 1;
    if (!PyArg_ParseTuple(arguments, "Onp", &sequence, &position, &use_gso))
        return NULL;
    PyObject *datagrams = PySequence_Tuple(sequence); /* keeps the bytes while the GIL is released */
    if (datagrams == NULL || position < 0 || !enter(self)) {
        Py_XDECREF(datagrams);
        return PyErr_Occurred() ? NULL : PyErr_Format(PyExc_ValueError, "a negative position");
    }
    if (PyDict_Size(self->peers) >= PEERS_MAXIMUM)
        PyDict_Clear(self->peers);
    while (is_complete && position < PyTuple_Size(datagrams)) {
        int counts[BATCH], messages = 0, vectors = 0;
        Py_ssize_t next = position;
        while (messages < BATCH && vectors < VECTORS && next < PyTuple_Size(datagrams)) {
            int count = add_message(self, datagrams, next, use_gso, messages, vectors);
            if (count == 0) {
                is_complete = 0;
                break;
            }
            counts[messages++] = count;
            vectors += count;
            next += count;
        }
        if (PyErr_Occurred())
            break;
        int sent = send_some(self, messages);
        is_complete = is_complete && sent == messages;
        for (int i = 0; i < sent; i++)
            position += counts[i];
    }
    self->is_busy = 0;
    Py_DECREF(datagrams);
    return PyErr_Occurred() ? NULL : PyLong_FromSsize_t(position);
}

/* ---- the type */

/* forget_senders(): call `pair` again for each sender. */
static PyObject *socket_forget_senders(PyObject *self, PyObject *Py_UNUSED(ignored))
{
    PyDict_Clear(((DatagramSocket *)self)->names);
    return Py_NewRef(Py_None);
}

/* DatagramSocket(file descriptor, is_ipv6, pair, report_error, Segments) */
static PyObject *socket_new(PyTypeObject *type, PyObject *arguments, PyObject *Py_UNUSED(keywords))
{
    int descriptor, is_ipv6;
    PyObject *pair, *report_error, *segments;
    if (!PyArg_ParseTuple(arguments, "ipOOO!", &descriptor, &is_ipv6, &pair, &report_error,
                          &PyType_Type, &segments))
        return NULL;
    if (!PyType_IsSubtype((PyTypeObject *)segments, &PyTuple_Type))
        return PyErr_Format(PyExc_TypeError, "Segments is not a class of tuples");
    DatagramSocket *self = (DatagramSocket *)PyType_GenericAlloc(type, 0);
    if (self == NULL)
        return NULL;
    self->descriptor = descriptor;
    self->is_ipv6 = is_ipv6;
    self->pair = Py_NewRef(pair);
    self->report_error = Py_NewRef(report_error);
    self->segments = Py_NewRef(segments);
    self->names = PyDict_New();
    self->peers = PyDict_New();
    self->batch = PyMem_Calloc(1, sizeof(Batch));
    if (self->names == NULL || self->peers == NULL || self->batch == NULL) {
        Py_DECREF(self);
        return PyErr_NoMemory();
    }
    return (PyObject *)self;
}

static int socket_traverse(PyObject *object, visitproc visit, void *arg)
{
    DatagramSocket *self = (DatagramSocket *)object;
    Py_VISIT(Py_TYPE(object));
    Py_VISIT(self->names);
    Py_VISIT(self->peers);
    Py_VISIT(self->segments);
    Py_VISIT(self->pair);
    Py_VISIT(self->report_error);
    return 0;
}

static int socket_clear(PyObject *object)
{
    DatagramSocket *self = (DatagramSocket *)object;
    Py_CLEAR(self->pair);
    Py_CLEAR(self->report_error);
    return 0;
}

static void socket_free(PyObject *object)
{
    DatagramSocket *self = (DatagramSocket *)object;
    PyObject_GC_UnTrack(object);
    socket_clear(object);
    Py_XDECREF(self->segments);
    Py_XDECREF(self->names);
    Py_XDECREF(self->peers);
    PyMem_Free(self->received);
    PyMem_Free(self->batch);
    free_instance(object);
}

static PyObject *socket_kernel_drops(PyObject *self, void *Py_UNUSED(closure))
{
    return PyLong_FromUnsignedLong(((DatagramSocket *)self)->kernel_drops);
}

static PyMethodDef socket_methods[] = {
    {"receive", socket_receive, METH_VARARGS, NULL},
    {"send", socket_send, METH_VARARGS, NULL},
    {"forget_senders", socket_forget_senders, METH_NOARGS, NULL},
    {NULL, NULL, 0, NULL},
};
static PyGetSetDef socket_attributes[] = {
    {"kernel_drops", socket_kernel_drops, NULL, NULL, NULL},
    {NULL, NULL, NULL, NULL, NULL},
};
static PyType_Slot socket_slots[] = {
    {Py_tp_new, socket_new},
    {Py_tp_dealloc, socket_free},
    {Py_tp_traverse, socket_traverse},
    {Py_tp_clear, socket_clear},
    {Py_tp_methods, socket_methods},
    {Py_tp_getset, socket_attributes},
    {0, NULL},
};
PyType_Spec datagram_socket_spec = {
    .name = "raftudp.native._native.DatagramSocket",
    .basicsize = sizeof(DatagramSocket),
    .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_GC,
    .slots = socket_slots,
};
