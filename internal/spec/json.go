package spec

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/mirror"
	"github.com/jatah-io/jatah/model"
)

// duration is written as in a file, such as "30s". Package json would write nanoseconds.
type duration time.Duration

func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

func (d *duration) UnmarshalText(text []byte) (err error) {
	*(*time.Duration)(d), err = model.ParseDuration(string(text))
	return err
}

// jsonType is Spec with that type for its durations, and with the field that the HTTP API adds to a definition.
var jsonType = sync.OnceValue(func() reflect.Type {
	fields := slices.Collect(reflect.TypeFor[Spec]().Fields())
	for i, f := range fields {
		if f.Type == reflect.TypeFor[time.Duration]() {
			fields[i].Type = reflect.TypeFor[duration]()
		}
	}
	origin := reflect.StructField{Name: "Origin", Type: reflect.TypeFor[string](), Tag: `json:"origin,omitzero"`}
	return reflect.StructOf(append(fields, origin))
})

// toJSONType returns a pointer to a copy of s that has jsonType.
func toJSONType(s Spec) reflect.Value {
	v := reflect.New(jsonType())
	mirror.Copy(v.Elem(), reflect.ValueOf(s))
	return v
}

// ToJSON writes the fields of a definition that are not zero.
func ToJSON(s Spec) ([]byte, error) { return json.Marshal(toJSONType(s).Interface()) }

// FromJSON returns s with the fields that data sets. It rejects unknown fields, but does not validate the result.
func FromJSON(s Spec, data []byte) (Spec, error) {
	v, in := toJSONType(s), json.NewDecoder(bytes.NewReader(data))
	in.DisallowUnknownFields()
	err := in.Decode(v.Interface())
	return mirror.Convert[Spec](v.Elem().Interface()), err
}
