package jatah

import (
	"fmt"
	"net"
	"reflect"
	"testing"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/hybrid/spec"
)

// fill sets everything in v to a value that is not zero, and differs from the values before.
func fill(v reflect.Value, next *int) {
	*next++
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value, next)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), next)
	case reflect.Map:
		value := reflect.New(v.Type().Elem()).Elem()
		fill(value, next)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("name"), value)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Interface: // the caller sets these
	case reflect.String:
		v.SetString(fmt.Sprint(*next))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(*next).Convert(v.Type()))
	}
}

func TestLimitConversionKeepsEveryField(t *testing.T) {
	var limit Limit
	fill(reflect.ValueOf(&limit).Elem(), new(int))
	if got := limitOf(limit.spec()); !reflect.DeepEqual(got, limit) {
		t.Errorf("got %+v, want %+v", got, limit)
	}
	var s spec.Spec
	fill(reflect.ValueOf(&s).Elem(), new(int))
	if got := limitOf(s).spec(); !reflect.DeepEqual(got, s) {
		t.Errorf("got %+v, want %+v", got, s)
	}
}

func TestConfigConversionKeepsEveryField(t *testing.T) {
	cfg := Config{Transport: new(memberlist.MockTransport), Resolver: net.DefaultResolver}
	fill(reflect.ValueOf(&cfg).Elem(), new(int))
	converted := cfg.internal()
	if want := [][]byte{cfg.Secret, cfg.ExtraSecrets[0]}; !reflect.DeepEqual(converted.Secrets, want) {
		t.Errorf("Secrets = %v, want %v", converted.Secrets, want)
	}
	for field, want := range reflect.ValueOf(cfg).Fields() {
		got := reflect.ValueOf(converted).FieldByName(field.Name)
		switch field.Name {
		case "Secret", "ExtraSecrets":
			continue
		case "Limits":
			got = reflect.ValueOf(convertAll(converted.Limits, limitOf))
		}
		if !got.IsValid() || !reflect.DeepEqual(got.Interface(), want.Interface()) {
			t.Errorf("%s = %v, want %v", field.Name, got, want)
		}
	}
}
