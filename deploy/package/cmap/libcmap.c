/*
 * mdadm asks corosync's library libcmap for the cluster's name when it creates or changes an array with a
 * clustered bitmap, and exits if there is no answer. So do fsck.ocfs2 and tunefs.ocfs2 before they write.
 * This library answers these three without corosync: the name is that of the kernel's DLM, which gulm_noded has set.
 *
 * The package gulm-noded has it in /usr/lib/gulm. Without the package, install it for them alone, in a
 * directory that the dynamic linker does not search, and never in /usr/local/lib or /usr/lib:
 *
 *   mkdir -p /usr/local/lib/gulm
 *   cc -shared -fPIC -O2 -Wall -Wl,-soname,libcmap.so.4,--version-script=libcmap.map -o /usr/local/lib/gulm/libcmap.so.4 libcmap.c -ldl
 *   install mdadm /usr/local/sbin/mdadm
 *
 * Other programs can still load it: the children of mdadm inherit its LD_LIBRARY_PATH. All their calls go to
 * corosync's library.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The results that corosync has for these. */
enum { OK = 1, ERR_LIBRARY = 2, NOT_EXIST = 12 };

/* Marks each copy of this library. */
const char gulm_libcmap = 1;

/* corosync's library. NULL in the three programs, and if it is not installed. */
static void *corosync;

static int is_answered(void)
{
	const char *name = program_invocation_short_name;

	return strcmp(name, "mdadm") == 0 || strcmp(name, "fsck.ocfs2") == 0 || strcmp(name, "tunefs.ocfs2") == 0;
}

/* The name of the library would lead back here, so each directory of the search path is tried. */
__attribute__((constructor)) static void find_corosync(void)
{
	void *program = dlopen(NULL, RTLD_LAZY);
	Dl_serinfo size, *dirs;
	char path[PATH_MAX];

	if (is_answered() || dlinfo(program, RTLD_DI_SERINFOSIZE, &size) != 0 || (dirs = malloc(size.dls_size)) == NULL)
		return;
	*dirs = size;
	if (dlinfo(program, RTLD_DI_SERINFO, dirs) != 0)
		dirs->dls_cnt = 0;
	for (unsigned i = 0; i < dirs->dls_cnt && corosync == NULL; i++) {
		snprintf(path, sizeof path, "%s/libcmap.so.4", dirs->dls_serpath[i].dls_name);
		corosync = dlopen(path, RTLD_NOW | RTLD_LOCAL);
		if (corosync != NULL && dlsym(corosync, "gulm_libcmap") != NULL)
			corosync = NULL;
	}
	free(dirs);
}

/* The caller frees the value. */
static int cluster_name(const char *key, char **value)
{
	char name[65] = "";
	FILE *f;

	if (strcmp(key, "totem.cluster_name") != 0)
		return NOT_EXIST;
	f = fopen("/sys/kernel/config/dlm/cluster/cluster_name", "r");
	if (f == NULL)
		return NOT_EXIST;
	if (fgets(name, sizeof name, f) != NULL)
		name[strcspn(name, "\n")] = '\0';
	fclose(f);
	if (name[0] == '\0')
		return NOT_EXIST;
	*value = strdup(name);
	return *value == NULL ? NOT_EXIST : OK;
}

/* ANSWER defines a function that returns answer in the three programs, and elsewhere calls corosync's. */
#define ANSWER(name, parameters, arguments, answer) \
	int cmap_##name parameters \
	{ \
		int (*real) parameters = corosync == NULL ? NULL : dlsym(corosync, "cmap_" #name); \
		if (is_answered()) \
			return answer; \
		return real == NULL ? ERR_LIBRARY : real arguments; \
	}
#define FORWARD(name, parameters, arguments) ANSWER(name, parameters, arguments, NOT_EXIST)
#define NUMBER(name, type) \
	FORWARD(get_##name, (uint64_t h, const char *key, type *value), (h, key, value)) \
	FORWARD(set_##name, (uint64_t h, const char *key, type value), (h, key, value))

ANSWER(initialize, (uint64_t *h), (h), (*h = 1, OK))
ANSWER(finalize, (uint64_t h), (h), OK)
ANSWER(get_string, (uint64_t h, const char *key, char **value), (h, key, value), cluster_name(key, value))

FORWARD(initialize_map, (uint64_t *h, int map), (h, map))
FORWARD(fd_get, (uint64_t h, int *fd), (h, fd))
FORWARD(dispatch, (uint64_t h, int flags), (h, flags))
FORWARD(context_get, (uint64_t h, const void **context), (h, context))
FORWARD(context_set, (uint64_t h, const void *context), (h, context))
FORWARD(get, (uint64_t h, const char *key, void *value, size_t *size, int *type), (h, key, value, size, type))
FORWARD(set, (uint64_t h, const char *key, const void *value, size_t size, int type), (h, key, value, size, type))
FORWARD(set_string, (uint64_t h, const char *key, const char *value), (h, key, value))
FORWARD(delete, (uint64_t h, const char *key), (h, key))
FORWARD(inc, (uint64_t h, const char *key), (h, key))
FORWARD(dec, (uint64_t h, const char *key), (h, key))
FORWARD(iter_init, (uint64_t h, const char *prefix, uint64_t *iter), (h, prefix, iter))
FORWARD(iter_next, (uint64_t h, uint64_t iter, char *key, size_t *size, int *type), (h, iter, key, size, type))
FORWARD(iter_finalize, (uint64_t h, uint64_t iter), (h, iter))
FORWARD(track_add, (uint64_t h, const char *key, int32_t type, void (*notify)(void), void *data, uint64_t *track), (h, key, type, notify, data, track))
FORWARD(track_delete, (uint64_t h, uint64_t track), (h, track))
NUMBER(int8, int8_t)
NUMBER(int16, int16_t)
NUMBER(int32, int32_t)
NUMBER(int64, int64_t)
NUMBER(uint8, uint8_t)
NUMBER(uint16, uint16_t)
NUMBER(uint32, uint32_t)
NUMBER(uint64, uint64_t)
NUMBER(float, float)
NUMBER(double, double)
