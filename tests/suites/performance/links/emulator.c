/* Joins network namespaces by links with delay, a rate, a queue and random loss.
 *
 * Usage: emulator HOSTS. It creates the devices uplink0, uplink1, ..., and prints an empty line. The
 * address of the host that gets device n must end with n + 1. Each line of the input
 *
 *     ROUND_TRIP_MS MBIT QUEUE_MS LOSS_PERCENT
 *
 * changes all links, and is answered with an empty line. The program ends with its input.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define HOSTS_MAXIMUM 16
#define PACKET_BYTES 1500
#define RING_PACKETS 65536 /* for each host; enough for 1 Gbit/s over 700 ms */
#define READS_PER_TURN 64
#define SECOND 1000000000LL

typedef struct {
    int64_t arrival_ns;
    int bytes;
    uint8_t data[PACKET_BYTES];
} Packet;

typedef struct {
    int device;
    Packet *ring; /* packets in the queue or on their way, in the order of their arrival */
    int oldest, count;
    int64_t free_ns; /* when the queue will be empty */
} Uplink;

static Uplink uplinks[HOSTS_MAXIMUM];
static int hosts;
static double round_trip_ms = 0, mbit = 100000, queue_ms = 100, loss_percent = 0;

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND + now.tv_nsec;
}

static void require(int condition, const char *what) {
    if (!condition) {
        perror(what);
        exit(1);
    }
}

static void create_device(Uplink *uplink) {
    struct ifreq device = {.ifr_name = "uplink%d", .ifr_flags = IFF_TUN | IFF_NO_PI};
    uplink->device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    require(uplink->device >= 0, "open /dev/net/tun");
    require(ioctl(uplink->device, TUNSETIFF, &device) == 0, "create a device");
    uplink->ring = calloc(RING_PACKETS, sizeof(Packet));
    require(uplink->ring != NULL, "allocate memory");
}

/* Take the packets that a host has sent, and calculate when they arrive. */
static void accept_packets(Uplink *uplink) {
    int64_t now = now_ns();
    for (int turn = 0; turn < READS_PER_TURN; turn++) {
        Packet *packet = &uplink->ring[(uplink->oldest + uplink->count) % RING_PACKETS];
        packet->bytes = (int)read(uplink->device, packet->data, PACKET_BYTES);
        if (packet->bytes < 0) return;
        if (packet->bytes < 20 || packet->data[0] >> 4 != 4) continue; /* only IPv4 */
        if (uplink->free_ns < now) uplink->free_ns = now;
        if (uplink->free_ns - now > queue_ms * 1e6 || uplink->count == RING_PACKETS - 1) continue;
        uplink->free_ns += (int64_t)(packet->bytes * 8e3 / mbit);
        if (drand48() * 100 < loss_percent) continue; /* it has used the link all the same */
        packet->arrival_ns = uplink->free_ns + (int64_t)(round_trip_ms * 1e6 / 2);
        uplink->count++;
    }
}

/* Deliver the packets that are due. Returns when the next one is. */
static int64_t deliver_packets(Uplink *uplink, int64_t now) {
    for (; uplink->count; uplink->count--, uplink->oldest = (uplink->oldest + 1) % RING_PACKETS) {
        Packet *packet = &uplink->ring[uplink->oldest];
        if (packet->arrival_ns > now) return packet->arrival_ns;
        int receiver = packet->data[19] - 1; /* the last byte of the destination address */
        if (receiver >= 0 && receiver < hosts)
            (void)!write(uplinks[receiver].device, packet->data, (size_t)packet->bytes);
    }
    uplink->oldest = 0; /* so that an idle link touches little memory */
    return now + SECOND;
}

static void read_settings(void) {
    char line[200];
    if (!fgets(line, sizeof line, stdin)) exit(0);
    sscanf(line, "%lf %lf %lf %lf", &round_trip_ms, &mbit, &queue_ms, &loss_percent);
    puts("");
}

int main(int argc, char **argv) {
    struct pollfd inputs[HOSTS_MAXIMUM + 1];
    hosts = argc == 2 ? atoi(argv[1]) : 0;
    if (hosts < 1 || hosts > HOSTS_MAXIMUM) {
        fprintf(stderr, "usage: emulator HOSTS, from 1 to %d\n", HOSTS_MAXIMUM);
        return 2;
    }
    setlinebuf(stdout);
    srand48(now_ns());
    for (int host = 0; host < hosts; host++) {
        create_device(&uplinks[host]);
        inputs[host] = (struct pollfd){uplinks[host].device, POLLIN, 0};
    }
    inputs[hosts] = (struct pollfd){STDIN_FILENO, POLLIN, 0};
    puts("");
    for (;;) {
        int64_t now = now_ns(), next = now + SECOND;
        for (int host = 0; host < hosts; host++) {
            int64_t due = deliver_packets(&uplinks[host], now);
            if (due < next) next = due;
        }
        int64_t wait_ns = next - now_ns();
        if (wait_ns < 0) wait_ns = 0;
        ppoll(inputs, (nfds_t)hosts + 1, &(struct timespec){wait_ns / SECOND, wait_ns % SECOND}, NULL);
        for (int host = 0; host < hosts; host++)
            if (inputs[host].revents & POLLIN) accept_packets(&uplinks[host]);
        if (inputs[hosts].revents) read_settings();
    }
}
