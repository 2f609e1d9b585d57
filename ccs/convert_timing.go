package ccs

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// number returns a numeric attribute of a top element; ok is false if there is none.
func (c *converter) number(element, attr string) (n float64, ok bool) {
	for _, e := range c.conf.all(element) {
		text := e.attr(attr)
		if value, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32); err == nil {
			n, ok = float64(value), true
		} else if text != "" {
			c.note("%s = %q of <%s> is left out: it is not an integer", attr, text, element)
		}
	}
	return n, ok
}

// expiry changes the keys of lock_gulm so that a silent node is fenced as late as it was.
func (c *converter) expiry(set map[string]string) {
	defaults := defaultLockGulm()
	misses, err := strconv.Atoi(set["allowed_misses"])
	if err != nil || misses < 1 {
		misses = defaults.AllowedMisses
	}
	rate, err := strconv.ParseFloat(set["heartbeat_rate"], 64)
	if err != nil {
		rate = defaults.HeartbeatRate.Seconds()
	}

	seconds, from := rate*float64(misses+1), []string(nil)
	if dead, ok := c.number("cman", "deadnode_timeout"); ok && dead > 0 {
		seconds, from = dead, []string{"deadnode_timeout of <cman>"}
	}
	if token, ok := c.number("totem", "token"); ok && token > 0 {
		seconds, from = token/1000, append(from, "token of <totem>")
	}
	switch delay, _ := c.number("fence_daemon", "post_fail_delay"); {
	case delay > 0:
		seconds, from = seconds+delay, append(from, "post_fail_delay")
	case delay < 0:
		c.note("post_fail_delay = %v is left out: a failed node is always fenced", delay)
	}
	if len(from) == 0 {
		return
	}

	wanted := min(max(seconds, minExpiry.Seconds()), maxExpiry.Seconds())
	if seconds == wanted {
		c.note("a silent node is fenced after %v s, from %s", wanted, strings.Join(from, " and "))
	} else {
		c.note("a silent node is fenced after %v s instead of %v s, from %s: that is out of range", wanted, seconds, strings.Join(from, " and "))
	}
	misses = max(misses, int(math.Ceil(wanted/oldHeartbeatRate.Seconds()))-1)
	set["allowed_misses"] = strconv.Itoa(misses)
	set["heartbeat_rate"] = fmt.Sprint(min(math.Ceil(wanted*1000/float64(misses+1)), math.Floor(maxExpiry.Seconds()*1000/float64(misses+1))) / 1000)
}

// startDelay sets fence_start_delay, which replaces post_join_delay.
func (c *converter) startDelay(set map[string]string) {
	const key = "fence_start_delay"
	delay, ok := c.number("fence_daemon", "post_join_delay")
	if !ok {
		return
	}
	longest := lockSettings[slices.IndexFunc(lockSettings, func(s lockSetting) bool { return s.key == key })].high
	now := delay
	if delay < 0 || delay > longest { // -1 was without end
		now = longest
	}
	set[key] = fmt.Sprint(now)
	c.note("post_join_delay = %.0f is now %s = %s", delay, key, floatValue(now).text)
}

// noteUnread names each element and attribute that has no counterpart. Values may be secrets, and are not shown.
func (c *converter) noteUnread() {
	// Neither has an effect to carry over: the servers number the versions, and each has one vote.
	meaningless := func(name, value string) bool { return name == "config_version" || name == "votes" && value == "1" }
	noted := map[string]bool{}
	once := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !noted[text] {
			noted[text] = true
			c.note("%s", text)
		}
	}
	var walk func(e *element)
	walk = func(e *element) {
		name := e.XMLName.Local
		switch {
		case name == "rm":
			once("the services of rgmanager (<rm>) are left out: this is a lock server only")
			return
		case !e.visited:
			once("the element <%s> is left out", name)
			return
		}
		read := slices.Compact(slices.Sorted(slices.Values(e.read)))
		for _, a := range e.Attrs {
			if _, isRead := slices.BinarySearch(read, a.Name.Local); !isRead && !meaningless(a.Name.Local, a.Value) {
				once("the attribute %s of <%s> is left out", a.Name.Local, name)
			}
		}
		for i := range e.Children {
			walk(&e.Children[i])
		}
	}
	walk(&c.conf)
}
