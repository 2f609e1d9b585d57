package slab

// DeleteAt removes the elements at some ascending places, and returns the rest, nil if there is none. It moves the shorter side, so
// removing the oldest or the newest of many takes constant time.
func DeleteAt[T any](all []T, places []int) []T {
	n := len(places)
	switch {
	case n == 0:
		return all
	case n == len(all):
		return nil
	case places[n-1] < len(all)-places[0]:
		for i := n - 1; i >= 0; i-- {
			start := 0
			if i > 0 {
				start = places[i-1] + 1
			}
			copy(all[start+n-i:], all[start:places[i]])
		}
		clear(all[:n])
		return all[n:]
	}
	for i, place := range places {
		end := len(all)
		if i+1 < n {
			end = places[i+1]
		}
		copy(all[place-i:], all[place+1:end])
	}
	clear(all[len(all)-n:])
	return all[:len(all)-n]
}
