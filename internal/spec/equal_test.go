package spec_test

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/homeiac/homelab/internal/spec"
)

// The digest of a plan relies on Equal, so a field that it forgets could change unseen.
func TestGuestsThatDifferInAnyFieldAreNotEqual(t *testing.T) {
	sample := func() *spec.Guest {
		return &spec.Guest{NICs: make([]spec.NIC, 1), DataDisks: make([]spec.DataDisk, 1), K3s: &spec.Member{}}
	}
	g := sample()
	var vary func(path string, v reflect.Value)
	vary = func(path string, v reflect.Value) {
		var other reflect.Value
		switch kind := v.Kind(); {
		case v.Type() == reflect.TypeFor[netip.Prefix]():
			other = reflect.ValueOf(netip.MustParsePrefix("192.0.2.7/24"))
		case kind == reflect.Struct:
			for i := range v.NumField() {
				vary(path+"."+v.Type().Field(i).Name, v.Field(i))
			}
			return
		case kind == reflect.Slice:
			if v.Len() > 0 {
				vary(path, v.Index(0))
			}
			other = reflect.MakeSlice(v.Type(), v.Len()+1, v.Len()+1)
		case kind == reflect.Pointer && !v.IsNil():
			vary(path, v.Elem())
			other = reflect.Zero(v.Type())
		case kind == reflect.Pointer:
			other = reflect.New(v.Type().Elem())
		case kind == reflect.Map:
			other = reflect.MakeMap(v.Type())
			other.SetMapIndex(reflect.ValueOf("x"), reflect.Zero(v.Type().Elem()))
		case kind == reflect.String:
			other = reflect.ValueOf("x")
		case kind == reflect.Bool:
			other = reflect.ValueOf(true)
		default:
			other = reflect.ValueOf(1)
		}
		before := reflect.ValueOf(v.Interface())
		v.Set(other.Convert(v.Type()))
		if g.Equal(sample()) {
			t.Errorf("Equal ignores %s", path)
		}
		v.Set(before)
		if !g.Equal(sample()) {
			t.Fatalf("equal guests differ after %s was set back", path)
		}
	}
	vary("Guest", reflect.ValueOf(g).Elem())
}
