// Package bench is the program gulm_bench: it measures lock servers under load, alone or beside other
// lock services, and records what their users saw while servers failed.
package bench
