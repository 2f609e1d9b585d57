package rpc

import "testing"

// TestPermissions_AreTotal: every registered method has its line in the table,
// and the table has no other.
func TestPermissions_AreTotal(t *testing.T) {
	e := New(Config{Reflection: true})
	defer e.server.Stop()
	registered := map[string]bool{}
	for service, info := range e.server.GetServiceInfo() {
		for _, m := range info.Methods {
			registered["/"+service+"/"+m.Name] = true
		}
	}
	for method := range registered {
		if permissions[method] == 0 {
			t.Errorf("%s has no permission, so every call is refused", method)
		}
	}
	for method := range permissions {
		if !registered[method] {
			t.Errorf("%s is not registered", method)
		}
	}
}

// TestReflection_IsOnlyThereWhenAskedFor.
func TestReflection_IsOnlyThereWhenAskedFor(t *testing.T) {
	for _, asked := range []bool{false, true} {
		e := New(Config{Reflection: asked})
		_, there := e.server.GetServiceInfo()["grpc.reflection.v1.ServerReflection"]
		if there != asked {
			t.Errorf("asked for: %v, there: %v", asked, there)
		}
		e.server.Stop()
	}
}
