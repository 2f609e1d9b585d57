/* File workloads for stories-speed.sh, with few system calls. Each prints its seconds or its count.
 *
 *   files make|fill|stat|remove DIR N   N files in directories of 200: empty, or with fill of 0.5 to 32 KB
 *   files pairs FILE SECONDS            locks and unlocks a byte with fcntl
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { per_directory = 200 };

static double now(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec + t.tv_nsec / 1e9;
}

static long must(long result, const char *path)
{
	if (result < 0)
		err(1, "%s", path);
	return result;
}

static void pairs(const char *path, long seconds)
{
	int file = must(open(path, O_RDWR | O_CREAT, 0644), path);
	long count = 0;
	for (double end = now() + seconds; now() < end; count++) {
		must(fcntl(file, F_SETLKW, &(struct flock){.l_type = F_WRLCK, .l_len = 1}), path);
		must(fcntl(file, F_SETLKW, &(struct flock){.l_type = F_UNLCK, .l_len = 1}), path);
	}
	printf("%ld\n", count);
}

static void use(const char *what, const char *path)
{
	static char data[32000];
	struct stat status;
	if (!strcmp(what, "stat")) {
		must(stat(path, &status), path);
	} else if (!strcmp(what, "remove")) {
		must(unlink(path), path);
	} else {
		int file = must(creat(path, 0644), path);
		if (!strcmp(what, "fill"))
			must(write(file, data, 500 << rand() % 7), path);
		must(close(file), path);
	}
}

int main(int argc, char **argv)
{
	if (argc != 4)
		errx(2, "usage: files make|fill|stat|remove|pairs PATH NUMBER");
	const char *what = argv[1], *top = argv[2];
	long count = atol(argv[3]);
	if (!strcmp(what, "pairs")) {
		pairs(top, count);
		return 0;
	}
	int creates = !strcmp(what, "make") || !strcmp(what, "fill");
	double began = now();
	if (creates)
		must(mkdir(top, 0755), top);
	for (long i = 0; i < count; i++) {
		char path[4096];
		int at = snprintf(path, sizeof path - 32, "%.4000s/%ld", top, i / per_directory);
		if (creates && i % per_directory == 0)
			must(mkdir(path, 0755), path);
		snprintf(path + at, 32, "/%ld", i);
		use(what, path);
	}
	printf("%.2f\n", now() - began);
	return 0;
}
