/* Tests of fcntl locks for stories-order.sh. Each prints what it has counted, and exits with 1 unless Linux would do the same on a
 * local file system.
 *
 *   fcntl local FILE ROUNDS           a lock is released in one of several ways, and another owner asks for it at once
 *   fcntl serve FILE PORT             locks and releases as the other node says
 *   fcntl ask FILE PORT HOST ROUNDS   asks for the lock as soon as the other node has released it
 *   fcntl ask-nokill ...              the same without the case that kills a waiter
 *   fcntl errors FILE                 EDEADLK and EINTR
 *   fcntl signal FILE                 prints whether a signal with a handler ends F_SETLKW
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum release { CLOSE, CLOSE_OFD, EXIT, UNLOCK, DOWNGRADE, KILLED_WAITER, RELEASES };
static const char *const names[] = {"close", "close of an open file", "exit", "unlock", "downgrade", "close with a killed waiter"};

static const char *path;

static int open_file(void)
{
	int fd = open(path, O_RDWR | O_CREAT, 0600);
	if (fd < 0)
		err(2, "%s", path);
	return fd;
}

/* lock returns 0 or the error number. */
static int lock(int fd, int command, short type, int byte)
{
	struct flock l = {.l_type = type, .l_start = byte, .l_len = 1};
	return fcntl(fd, command, &l) ? errno : 0;
}

static void expect(const char *what, int got, int want)
{
	if (got != want)
		errx(1, "%s: %s, want %s", what, strerror(got), strerror(want));
}

static void must_lock(int fd, int command, short type, int byte) { expect("lock", lock(fd, command, type, byte), 0); }

/* start_waiter starts a process that waits for a byte, and exits with the result. */
static pid_t start_waiter(int held, int wanted)
{
	pid_t pid = fork();
	if (pid < 0)
		err(2, "fork");
	if (pid == 0) {
		int fd = open_file();
		if (held >= 0)
			must_lock(fd, F_SETLKW, F_WRLCK, held);
		_exit(lock(fd, F_SETLKW, F_WRLCK, wanted));
	}
	return pid;
}

static int result_of(pid_t pid)
{
	int status;
	waitpid(pid, &status, 0);
	return WIFEXITED(status) ? WEXITSTATUS(status) : EINTR;
}

/* lock_and_release takes byte 0 and releases it. It returns a descriptor that is to be closed after the other owner's request, or -1. */
static int lock_and_release(enum release how, int round)
{
	if (how == EXIT) {
		expect("child", result_of(start_waiter(-1, 0)), 0);
		return -1;
	}
	int fd = open_file();
	must_lock(fd, how == CLOSE_OFD ? F_OFD_SETLKW : F_SETLKW, F_WRLCK, 0);
	if (how == UNLOCK || how == DOWNGRADE) {
		must_lock(fd, F_SETLKW, how == UNLOCK ? F_UNLCK : F_RDLCK, 0);
		return fd;
	}
	if (how == KILLED_WAITER) {
		pid_t waiter = start_waiter(round % 2 ? 1 : -1, 0);
		usleep(round % 5 * 25000);
		kill(waiter, SIGKILL);
		result_of(waiter);
	}
	close(fd);
	return -1;
}

/* refused asks for byte 0, in every third round with F_GETLK. Its owner is the open file, so it differs from the process. */
static int refused(int fd, enum release how, int round)
{
	struct flock l = {.l_type = how == DOWNGRADE ? F_RDLCK : F_WRLCK, .l_len = 1};
	if (round % 3 == 2) {
		if (fcntl(fd, F_OFD_GETLK, &l))
			err(2, "F_OFD_GETLK");
		return l.l_type != F_UNLCK;
	}
	int result = lock(fd, F_OFD_SETLK, l.l_type, 0);
	if (result == EAGAIN)
		return 1;
	expect("try", result, 0);
	must_lock(fd, F_OFD_SETLK, F_UNLCK, 0);
	return 0;
}

/* count runs all rounds for the releases before limit. The other owner is on this node if peer is -1. */
static int count(int peer, int rounds, enum release limit)
{
	int fd = open_file(), all = 0;
	for (enum release how = 0; how < limit; how++) {
		int n = 0;
		for (int round = 0; round < rounds; round++) {
			char order[2] = {how, round % 30};
			int kept = -1;
			if (peer < 0)
				kept = lock_and_release(how, round);
			else if (write(peer, order, 2) != 2 || read(peer, order, 1) != 1)
				errx(2, "the other node does not answer");
			n += refused(fd, how, round);
			if (kept >= 0)
				close(kept);
		}
		printf("%s%s %d", how ? ", " : "refused after ", names[how], n);
		all += n;
	}
	printf(", each of %d\n", rounds);
	return all > 0;
}

static int connection(const char *port, const char *host)
{
	struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(atoi(port))};
	int s = socket(AF_INET, SOCK_STREAM, 0), on = 1;
	setsockopt(s, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	setsockopt(s, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
	if (!host) {
		if (bind(s, (struct sockaddr *)&to, sizeof to) || listen(s, 1))
			err(2, "listen");
		return accept(s, NULL, NULL);
	}
	to.sin_addr.s_addr = inet_addr(host);
	for (int tries = 0; connect(s, (struct sockaddr *)&to, sizeof to); tries++) {
		if (tries == 600)
			err(2, "connect");
		usleep(100000);
	}
	return s;
}

static int serve(int peer)
{
	char order[2];
	for (int kept = -1; recv(peer, order, 2, MSG_WAITALL) == 2;) {
		if (kept >= 0)
			close(kept);
		kept = lock_and_release(order[0], order[1]);
		if (write(peer, order, 1) != 1)
			err(2, "write");
	}
	return 0;
}

struct wait {
	int fd, command, byte, result;
	pthread_t thread;
};

static void *run_wait(void *arg)
{
	struct wait *w = arg;
	w->result = lock(w->fd, w->command, F_WRLCK, w->byte);
	return NULL;
}

/* begin lets a thread wait, and gives its request time to get to the lock servers. */
static void begin(struct wait *w)
{
	pthread_create(&w->thread, NULL, run_wait, w);
	sleep(2);
}

static int end(struct wait *w)
{
	pthread_join(w->thread, NULL);
	return w->result;
}

/* Two open files wait for each other until a third thread unlocks. */
static void cycle_of_open_files(void)
{
	struct wait a = {.fd = open_file(), .command = F_OFD_SETLKW, .byte = 1}, b = {.fd = open_file(), .command = F_OFD_SETLKW};
	must_lock(a.fd, F_OFD_SETLK, F_WRLCK, 0);
	must_lock(b.fd, F_OFD_SETLK, F_WRLCK, 1);
	begin(&a);
	begin(&b);
	must_lock(a.fd, F_OFD_SETLK, F_UNLCK, 0);
	expect("second open file in a cycle", end(&b), 0);
	close(b.fd);
	expect("first open file in a cycle", end(&a), 0);
	close(a.fd);
}

/* Of two processes that wait for each other, one gets EDEADLK. */
static void cycle_of_processes(void)
{
	int fd = open_file(), other = open_file();
	must_lock(fd, F_SETLK, F_WRLCK, 0);
	pid_t child = start_waiter(1, 0);
	for (struct flock l = {.l_type = F_UNLCK}; l.l_type == F_UNLCK; usleep(10000)) {
		l = (struct flock){.l_type = F_WRLCK, .l_start = 1, .l_len = 1};
		fcntl(fd, F_GETLK, &l);
	}
	int result = lock(fd, F_SETLKW, F_WRLCK, 1);
	close(other);
	expect("two processes in a cycle", result + result_of(child), EDEADLK);
	close(fd);
}

/* A thread waits while another one closes a second descriptor of the file. */
static void close_by_another_thread(void)
{
	int holder = open_file(), second = open_file();
	struct wait w = {.fd = open_file(), .command = F_SETLKW, .byte = 1};
	must_lock(holder, F_OFD_SETLK, F_WRLCK, 1);
	must_lock(second, F_SETLK, F_WRLCK, 0);
	begin(&w);
	close(second);
	must_lock(holder, F_OFD_SETLK, F_WRLCK, 0);
	must_lock(holder, F_OFD_SETLK, F_UNLCK, 1);
	expect("wait beside a close", end(&w), 0);
	expect("try for what the thread has got", lock(holder, F_OFD_SETLK, F_WRLCK, 1), EAGAIN);
	close(w.fd);
	close(holder);
}

static void ignore(int number) { (void)number; }

static int interrupt(void)
{
	int holder = open_file();
	struct wait w = {.fd = open_file(), .command = F_OFD_SETLKW};
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = ignore}, NULL);
	must_lock(holder, F_OFD_SETLK, F_WRLCK, 0);
	begin(&w);
	pthread_kill(w.thread, SIGALRM);
	sleep(3);
	must_lock(holder, F_OFD_SETLK, F_UNLCK, 0);
	int interrupted = end(&w) == EINTR;
	expect("wait", w.result, interrupted ? EINTR : 0);
	expect("try after the wait", lock(holder, F_OFD_SETLK, F_WRLCK, 0), interrupted ? 0 : EAGAIN);
	puts(interrupted ? "EINTR" : "granted");
	return 0;
}

int main(int argc, char **argv)
{
	path = argc > 2 ? argv[2] : NULL;
	if (argc == 4 && !strcmp(argv[1], "local"))
		return count(-1, atoi(argv[3]), RELEASES);
	if (argc == 4 && !strcmp(argv[1], "serve"))
		return serve(connection(argv[3], NULL));
	if (argc == 6 && !strcmp(argv[1], "ask"))
		return count(connection(argv[3], argv[4]), atoi(argv[5]), RELEASES);
	if (argc == 6 && !strcmp(argv[1], "ask-nokill"))
		return count(connection(argv[3], argv[4]), atoi(argv[5]), KILLED_WAITER);
	if (argc == 3 && !strcmp(argv[1], "signal"))
		return interrupt();
	if (argc != 3 || strcmp(argv[1], "errors"))
		errx(2, "usage: see deploy/ci/kernel/fcntl.c");
	cycle_of_open_files();
	cycle_of_processes();
	close_by_another_thread();
	return 0;
}
