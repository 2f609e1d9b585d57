package proc

import (
	"strconv"
	"sync"
	"time"
)

// retryPeriod is how long a user without a name is not looked up again. Users of containers never have one.
const retryPeriod = time.Minute

// userNames has a knownName for each UID.
var userNames sync.Map

type knownName struct {
	name string
	// retry is when to look again if name is only the number, and zero otherwise.
	retry time.Time
}

// UserName returns the name of a user, or its number. It remembers the answer.
func UserName(uid int) string {
	stored, _ := userNames.Load(uid)
	known, ok := stored.(knownName)
	if ok && (known.retry.IsZero() || time.Now().Before(known.retry)) {
		return known.name
	}
	known = knownName{strconv.Itoa(uid), time.Now().Add(retryPeriod)}
	if user, err := Users.Find("/", known.name); err == nil {
		known = knownName{name: user.Name}
	}
	userNames.Store(uid, known)
	return known.name
}
