package locks

import "testing"

func TestKernelNumber(t *testing.T) {
	for _, tt := range []struct {
		session, lock uint64
		want          uint32
		isKernel      bool
	}{
		{0, 0xabc, 0xabc, true},
		{7, 0x8000_1234_0000_0abc, 0xabc, true},
		{7, 0xabc, 0, false},
	} {
		if got, isKernel := kernelNumber(tt.session, tt.lock); got != tt.want || isKernel != tt.isKernel {
			t.Errorf("%+v: got %#x, %v", tt, got, isKernel)
		}
	}
}
