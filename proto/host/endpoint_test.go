package host

import "testing"

func TestIsLoopback(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1:1": true, "127.9.9.9:1": true, "[::1]:1": true, "localhost:1": true,
		"10.0.0.1:1": false, "example.org:1": false, "localhost.example.org:1": false, "[::]:1": false, "0.0.0.0:1": false, "127.0.0.1": false,
		"127.0.0.1:1,127.0.1.1:1": true, "127.0.0.1:1,10.0.0.1:1": false,
	} {
		if IsLoopback(address) != want {
			t.Errorf("IsLoopback(%q) = %v", address, !want)
		}
	}
}
