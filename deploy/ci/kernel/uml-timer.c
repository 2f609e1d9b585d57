/* A library to preload into User-Mode Linux, which makes its one-shot timer repeat until it is set again.
 *
 * Under heavy disk I/O, 6.1 can lose a SIGALRM. The handler of that signal sets the next timer, so no sleeping program wakes
 * any more: the heartbeats stop, and the node is fenced. The periodic tick (highres=off nohz=off) would round all timers to 10 ms.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>

enum { repeat_ns = 50 * 1000 * 1000 };

static int (*libc_settime)(timer_t, int, const struct itimerspec *, struct itimerspec *);

/* Not at the first call, which runs on a small kernel stack. */
__attribute__((constructor)) static void resolve(void)
{
	libc_settime = dlsym(RTLD_NEXT, "timer_settime");
}

int timer_settime(timer_t timer, int flags, const struct itimerspec *wanted, struct itimerspec *old)
{
	struct itimerspec repeating = *wanted;

	/* An it_value of zero still disarms the timer. */
	if (wanted->it_interval.tv_sec == 0 && wanted->it_interval.tv_nsec == 0)
		repeating.it_interval.tv_nsec = repeat_ns;
	return libc_settime(timer, flags, &repeating, old);
}
