// Adds network and disk latency to any server, more precisely than Node's timers. Needs Linux 5.19, but not root.
//
//   delay links MICROSECONDS FROM:TO...    relays each port FROM of 127.0.0.1 to the port TO, with this round trip
//   delay disk MICROSECONDS PROGRAM...     executes the program, and delays each of its synced writes for this long
//   delay probe FROM:TO FILE               prints the microseconds of a round trip, an fsync and an O_DSYNC write, again and again
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// The headers may be older than the kernel.
#ifndef SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
#define SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV (1UL << 5)
#endif
#ifndef SECCOMP_IOCTL_NOTIF_SET_FLAGS
#define SECCOMP_IOCTL_NOTIF_SET_FLAGS SECCOMP_IOW(4, __u64)
#define SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP 1UL
#endif

#define SECOND_NS 1000000000
// A prime number, so that the probe does not synchronize with a load's schedule.
#define PROBE_PAUSE_US 19997

static int64_t delay_ns;

static long must(long result, const char *what) {
  if (result < 0) err(1, "%s", what);
  return result;
}

static int64_t now_ns(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * SECOND_NS + time.tv_nsec;
}

// Uses real-time priority, so that waiting for a core adds no delay. That needs root, and is skipped in a niced run.
static void be_punctual(void) {
  prctl(PR_SET_TIMERSLACK, 1);
  if (getpriority(PRIO_PROCESS, 0) <= 0) sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){1});
}

// All items wait equally long, so they are due in the order of their arrival.
struct item {
  struct item *next;
  int64_t due_ns;
  size_t length;
  char bytes[];
};

struct queue {
  struct item *first, *last;
};

static void hold(struct queue *queue, int64_t arrived_ns, const void *bytes, size_t length) {
  struct item *item = malloc(sizeof *item + length);
  if (item == NULL) err(1, "malloc");
  *item = (struct item){NULL, arrived_ns + delay_ns, length};
  memcpy(item->bytes, bytes, length);
  *(queue->first == NULL ? &queue->first : &queue->last->next) = item;
  queue->last = item;
}

// Returns the first item when it is due, or NULL as soon as `fd` has input. The caller frees the item.
static struct item *wait_for(struct queue *queue, int fd) {
  for (;;) {
    struct item *first = queue->first;
    int64_t rest_ns = first == NULL ? 0 : first->due_ns - now_ns();
    if (first != NULL && rest_ns <= 0) {
      queue->first = first->next;
      return first;
    }
    struct timespec rest = {rest_ns / SECOND_NS, rest_ns % SECOND_NS};
    if (ppoll(&(struct pollfd){fd, POLLIN, 0}, 1, first == NULL ? NULL : &rest, NULL) > 0) return NULL;
  }
}

// Links

// Two ports or two sockets.
struct pair {
  int from, to;
};

static struct pair ports_in(const char *text) {
  struct pair ports;
  if (sscanf(text, "%d:%d", &ports.from, &ports.to) != 2) errx(2, "%s is not FROM:TO", text);
  return ports;
}

static struct sockaddr_in loopback(int port) {
  return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

// Accepted connections inherit TCP_NODELAY from their listener.
static int new_socket(void) {
  int fd = must(socket(AF_INET, SOCK_STREAM, 0), "socket");
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
  setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
  return fd;
}

static int listen_on(int port) {
  struct sockaddr_in address = loopback(port);
  int fd = new_socket();
  must(bind(fd, (struct sockaddr *)&address, sizeof address), "bind");
  must(listen(fd, SOMAXCONN), "listen");
  return fd;
}

static int dial(int port) {
  struct sockaddr_in address = loopback(port);
  int fd = new_socket();
  if (connect(fd, (struct sockaddr *)&address, sizeof address) == 0) return fd;
  close(fd);
  return -1;
}

// Forwards one direction of a connection. An empty item marks the end of the input.
static void *carry(void *argument) {
  struct pair *ends = argument;
  struct queue queue = {0};
  char bytes[65536];
  for (int input = ends->from; input >= 0 || queue.first != NULL;) {
    struct item *due = wait_for(&queue, input);
    if (due == NULL) {
      ssize_t length = read(input, bytes, sizeof bytes);
      hold(&queue, now_ns(), bytes, length > 0 ? length : 0);
      if (length <= 0) input = -1;
    } else if (due->length == 0) shutdown(ends->to, SHUT_WR);
    else if (send(ends->to, due->bytes, due->length, MSG_NOSIGNAL) < 0) input = -1;
    free(due);
  }
  close(ends->from);
  close(ends->to);
  free(ends);
  return NULL;
}

static void start_thread(void *(*run)(void *), int from, int to) {
  struct pair *pair = malloc(sizeof *pair);
  if (pair == NULL) err(1, "malloc");
  *pair = (struct pair){from, to};
  pthread_t thread;
  if (pthread_create(&thread, NULL, run, pair) != 0) errx(1, "no thread");
  pthread_detach(thread);
}

static void *relay(void *argument) {
  struct pair *listener_and_port = argument;
  for (;;) {
    int client = accept(listener_and_port->from, NULL, NULL);
    if (client < 0 && errno == ECONNABORTED) continue;
    must(client, "accept");
    int server = dial(listener_and_port->to);
    if (server < 0) {
      close(client);
      continue;
    }
    start_thread(carry, must(dup(server), "dup"), must(dup(client), "dup"));
    start_thread(carry, client, server);
  }
  return NULL;
}

static int links(char **routes) {
  be_punctual();
  for (; *routes != NULL; routes++) {
    struct pair ports = ports_in(*routes);
    start_thread(relay, listen_on(ports.from), ports.to);
  }
  puts("ready");
  while (getchar() != EOF) continue;
  return 0;
}

// Disk

// O_SYNC includes the bit of O_DSYNC.
static int is_synced(const struct seccomp_notif *call) {
  if (call->data.nr == SYS_fsync || call->data.nr == SYS_fdatasync) return 1;
  char text[128];
  snprintf(text, sizeof text, "/proc/%u/fdinfo/%d", call->pid, (int)call->data.args[0]);
  int fd = open(text, O_RDONLY);
  if (fd < 0) return 0;
  ssize_t length = read(fd, text, sizeof text - 1);
  close(fd);
  text[length > 0 ? length : 0] = 0;
  const char *flags = strstr(text, "flags:");
  return flags != NULL && (strtol(flags + strlen("flags:"), NULL, 8) & O_DSYNC) != 0;
}

// Lets a held system call continue. This fails only if its caller has been killed in the meantime.
static void release(int calls, uint64_t id) {
  struct seccomp_notif_resp answer = {.id = id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
  ioctl(calls, SECCOMP_IOCTL_NOTIF_SEND, &answer);
}

// Delays synced writes. Calls from several threads wait concurrently, as on a disk with a command queue.
static void supervise(int calls) {
  be_punctual();
  // From Linux 6.6, this flag makes intercepting an unsynced write several times faster.
  ioctl(calls, SECCOMP_IOCTL_NOTIF_SET_FLAGS, SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP);
  for (struct queue queue = {0};;) {
    struct item *due = wait_for(&queue, calls);
    int64_t arrived_ns = now_ns();
    struct seccomp_notif call = {0};
    if (due != NULL) {
      memcpy(&call.id, due->bytes, sizeof call.id);
      release(calls, call.id);
      free(due);
    } else if (ioctl(calls, SECCOMP_IOCTL_NOTIF_RECV, &call) < 0) {
      struct pollfd state = {calls, POLLIN, 0};
      if (poll(&state, 1, 0) > 0 && (state.revents & POLLHUP)) _exit(0);
    } else if (is_synced(&call)) hold(&queue, arrived_ns, &call.id, sizeof call.id);
    else release(calls, call.id);
  }
}

#define REPORT(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)

// Seccomp also intercepts Go programs, which bypass the C library. Plain write() is not intercepted, because that
// would slow down every write to a socket.
static int disk(char **command) {
  struct sock_filter rules[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      REPORT(SYS_fsync),
      REPORT(SYS_fdatasync),
      REPORT(SYS_pwrite64),
      REPORT(SYS_pwritev),
      REPORT(SYS_pwritev2),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  int handover[2], calls;
  must(pipe2(handover, O_CLOEXEC), "pipe");
  // The program keeps this pid. The supervisor shares its descriptor table until the exec, and so gets the filter's.
  if (must(syscall(SYS_clone, CLONE_FILES | SIGCHLD, 0, 0, 0, 0), "clone") == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    must(read(handover[0], &calls, sizeof calls), "read");
    supervise(calls);
  }
  must(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "prctl");
  // Go's scheduler sends signals, and each of them would restart an interruptible wait.
  int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
  struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
  calls = must(syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter), "needs seccomp's notifications of Linux 5.19");
  must(write(handover[1], &calls, sizeof calls), "write");
  return must(execvp(command[0], command), command[0]);
}

// Probe

static void pass_byte(int from, int to) {
  char byte = 0;
  if (write(from, &byte, 1) != 1 || read(to, &byte, 1) != 1) errx(1, "the link closed");
}

static int probe(struct pair ports, const char *file) {
  be_punctual();
  int listener = listen_on(ports.to);
  int near = must(dial(ports.from), "connect");
  int far = must(accept(listener, NULL, NULL), "accept");
  int plain = must(open(file, O_WRONLY | O_CREAT, 0600), file);
  int synced = must(open(file, O_WRONLY | O_DSYNC), file);
  for (;; usleep(PROBE_PAUSE_US)) {
    int64_t began = now_ns();
    pass_byte(near, far);
    pass_byte(far, near);
    int64_t returned = now_ns();
    must(pwrite(plain, "x", 1, 0), "pwrite");
    must(fsync(plain), "fsync");
    int64_t flushed = now_ns();
    must(pwrite(synced, "x", 1, 0), "pwrite");
    printf("%.0f %.0f %.0f\n", (returned - began) / 1e3, (flushed - returned) / 1e3, (now_ns() - flushed) / 1e3);
  }
  return 0;
}

int main(int count, char **words) {
  setlinebuf(stdout);
  const char *mode = count < 4 ? "" : words[1];
  if (strcmp(mode, "probe") == 0) return probe(ports_in(words[2]), words[3]);
  if (strcmp(mode, "links") == 0) {
    delay_ns = atof(words[2]) * 1000 / 2;
    return links(words + 3);
  }
  if (strcmp(mode, "disk") == 0) {
    delay_ns = atof(words[2]) * 1000;
    return disk(words + 3);
  }
  errx(2, "usage: delay links MICROSECONDS FROM:TO... | disk MICROSECONDS PROGRAM... | probe FROM:TO FILE");
}
