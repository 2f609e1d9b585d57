package console

import (
	"net/http"
	"net/http/httptest"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/web"
)

func TestRegister_PagesAreOnlyForViewers(t *testing.T) {
	port := web.New(web.Config{})
	New(sources(&gulmv1.StatusReply{})).Register(port)
	for _, path := range []string{"/", "/console.js", "/console/state"} {
		for _, c := range []struct {
			caller, scheme string
			pages          http.Handler
			forbidden      bool
		}{
			{"the owner", "http", port.AsOwner(), false},
			{"an unknown user", "http", port, true},
			{"the owner without a certificate", "https", port.AsOwner(), true},
		} {
			w := httptest.NewRecorder()
			c.pages.ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.scheme+"://localhost"+path, nil))
			if (w.Code == http.StatusForbidden) != c.forbidden {
				t.Errorf("%s reads %s: %d", c.caller, path, w.Code)
			}
		}
	}
}
