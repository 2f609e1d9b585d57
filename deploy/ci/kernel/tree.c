/* Workloads on files that nodes share. The content of a file follows from its number and its version, and every read verifies it.
 *
 *   tree write|large|replace|read|stat|remove DIR VERSION FIRST END [STEP]
 *       files of 0.5 to 32 KB in directories of 100. write also overwrites; large reserves 2 MB for each; replace renames a new file
 *   tree deliver|fetch DIR N   the two ends of a maildir
 *   tree pairs FILE SECONDS    prints how often it could lock and unlock a byte with F_SETLK
 *   tree hold|poll FILE        holds that lock; or retries it every 10 ms, and fails if it is granted
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { per_directory = 100, large_size = 2 << 20, name_size = 300 };

static const char *action;
static long version;
static char want[32768], got[32768];

static int is(const char *name) { return !strcmp(action, name); }

static long must(long result, const char *path)
{
	if (result < 0)
		err(1, "%s %s", action, path);
	return result;
}

static int size(long number) { return 500 << number * 5 % 7; }

static char *content(long number)
{
	for (int i = 0, end = size(number); i < end; i++)
		want[i] = number + version + i;
	sprintf(want, "%ld version %ld", number, version);
	return want;
}

static void put(const char *path, long number)
{
	int file = must(open(path, O_WRONLY | O_CREAT, 0644), path);
	if (is("large"))
		must(fallocate(file, FALLOC_FL_KEEP_SIZE, 0, large_size), path);
	if (must(write(file, content(number), size(number)), path) != size(number))
		errx(1, "%s: short write", path);
	if (is("deliver"))
		must(fsync(file), path);
	must(close(file), path);
}

static void verify(const char *path, long number)
{
	int file = must(open(path, O_RDONLY), path);
	if (must(read(file, got, sizeof got), path) != size(number) || memcmp(got, content(number), size(number)))
		errx(1, "%s does not have the content of version %ld", path, version);
	must(close(file), path);
}

static void use(long number)
{
	char path[name_size], new[name_size + 4];
	struct stat status;
	sprintf(path, "%ld/%ld", number / per_directory, number);
	if (is("write") || is("large")) {
		put(path, number);
	} else if (is("replace")) {
		sprintf(new, "%s.new", path);
		put(new, number);
		must(rename(new, path), path);
	} else if (is("read")) {
		verify(path, number);
	} else if (is("stat")) {
		must(stat(path, &status), path);
		if (status.st_size != size(number))
			errx(1, "%s has the wrong size", path);
	} else if (is("remove")) {
		must(unlink(path), path);
	} else {
		errx(2, "unknown action %s", action);
	}
}

static void make_directory(const char *path)
{
	if ((is("write") || is("large")) && mkdir(path, 0755) < 0 && errno != EEXIST)
		err(1, "%s", path);
}

static void walk(const char *top, long first, long end, long step)
{
	make_directory(top);
	must(chdir(top), top);
	for (long i = first, directory = -1; i < end; i += step) {
		if (directory != i / per_directory) {
			char path[name_size];
			directory = i / per_directory;
			sprintf(path, "%ld", directory);
			make_directory(path);
		}
		use(i);
	}
}

static void deliver(long count)
{
	for (long i = 0; i < count; i++) {
		char from[name_size], to[name_size];
		sprintf(from, "tmp/%ld", i);
		sprintf(to, "new/%ld", i);
		put(from, i);
		must(rename(from, to), from);
	}
}

static void fetch(long count)
{
	for (; count > 0; usleep(100000)) {
		DIR *new = opendir("new");
		if (!new)
			err(1, "new");
		for (struct dirent *entry; (entry = readdir(new));) {
			char from[name_size], to[name_size];
			if (entry->d_name[0] == '.')
				continue;
			sprintf(from, "new/%s", entry->d_name);
			sprintf(to, "cur/%s", entry->d_name);
			must(rename(from, to), from);
			verify(to, atol(entry->d_name));
			must(unlink(to), to);
			count--;
		}
		closedir(new);
	}
}

static double now(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

static int set_lock(int file, short type) { return fcntl(file, F_SETLK, &(struct flock){.l_type = type, .l_len = 1}); }

static void lock(const char *path, long seconds)
{
	int file = must(open(path, O_RDWR | O_CREAT, 0644), path);
	long count = 0;
	if (is("hold")) {
		must(set_lock(file, F_WRLCK), path);
		pause();
	}
	for (; is("poll"); usleep(10000)) {
		if (set_lock(file, F_WRLCK) == 0)
			errx(1, "%s: the lock was granted", path);
		if (errno != EAGAIN)
			err(1, "%s", path);
	}
	for (double end = now() + seconds; now() < end; count++) {
		must(set_lock(file, F_WRLCK), path);
		must(set_lock(file, F_UNLCK), path);
	}
	printf("%ld\n", count);
}

int main(int argc, char **argv)
{
	action = argc > 2 ? argv[1] : "";
	long number = argc > 3 ? atol(argv[3]) : 0;
	if (is("pairs") || is("hold") || is("poll")) {
		lock(argv[2], number);
	} else if (is("deliver") || is("fetch")) {
		must(chdir(argv[2]), argv[2]);
		(is("deliver") ? deliver : fetch)(number);
	} else if (argc > 5) {
		version = number;
		walk(argv[2], atol(argv[4]), atol(argv[5]), argc > 6 ? atol(argv[6]) : 1);
	} else {
		errx(2, "usage: see the top of tree.c");
	}
	return 0;
}
