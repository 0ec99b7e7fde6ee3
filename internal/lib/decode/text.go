package decode

import (
	"encoding"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/model"
)

// Set gives the field a value from outside a document, such as a flag. owner is the struct that has the field. A list
// of scalars takes any number of texts, and a scalar takes one.
func (f *Field) Set(owner reflect.Value, texts ...string) error {
	target := owner.FieldByIndex(f.Go.Index)
	if target.Kind() == reflect.Pointer {
		target.Set(reflect.New(target.Type().Elem()))
		target = target.Elem()
	}
	if f.Kind != List {
		return f.setScalar(target, texts[0])
	}
	if unmarshaler, ok := target.Addr().Interface().(ListUnmarshaler); ok {
		return unmarshaler.UnmarshalList(texts)
	}
	target.SetZero()
	for _, text := range texts {
		element := reflect.New(target.Type().Elem()).Elem()
		if err := f.Elem.setScalar(element, text); err != nil {
			return err
		}
		target.Set(reflect.Append(target, element))
	}
	return nil
}

// setScalar checks and parses a text. After an error, the target is unchanged.
func (f *Field) setScalar(target reflect.Value, text string) error {
	if err := f.checkText(text); err != nil {
		return err
	}
	value, err := f.parse(text, target.Type())
	if err != nil {
		return err
	}
	target.Set(reflect.ValueOf(value).Convert(target.Type()))
	return nil
}

func (f *Field) checkText(text string) error {
	switch {
	case f.NonEmpty && text == "":
		return fmt.Errorf("is empty: write %s", f.Want)
	case f.check != nil:
		return f.check(text)
	case f.Enum == nil || slices.Contains(f.Enum, text):
		return nil
	}
	looksLikeWord := !strings.ContainsAny(text, "0123456789")
	if near := userinput.Nearest(text, f.Enum); near != "" && looksLikeWord {
		return fmt.Errorf("%q is not valid: did you mean %q?", userinput.Shorten(text), near)
	}
	return fmt.Errorf("%q is not valid: write %s", userinput.Shorten(text), oneOf(f.Enum))
}

func (f *Field) parse(text string, typ reflect.Type) (any, error) {
	switch f.Kind {
	case Integer:
		return f.parseInteger(text, typ)
	case Number:
		return f.parseNumber(text)
	case Boolean:
		return userinput.ParseBool(text)
	case Duration:
		return f.parseDuration(text)
	}
	value := reflect.New(typ)
	if unmarshaler, ok := value.Interface().(encoding.TextUnmarshaler); ok {
		err := unmarshaler.UnmarshalText([]byte(text))
		return value.Elem().Interface(), err
	}
	return text, nil
}

func (f *Field) parseInteger(text string, typ reflect.Type) (int64, error) {
	n, err := userinput.ParseWhole(text, int64(bound(f.Min, 0)))
	switch {
	case err != nil:
		return 0, err
	case float64(n) > bound(f.Max, math.Inf(1)):
		return 0, fmt.Errorf("%d is too large: write at most %s", n, f.Max)
	case typ.OverflowInt(n):
		return 0, fmt.Errorf("%d is too large", n)
	}
	return n, nil
}

func (f *Field) parseNumber(text string) (float64, error) {
	n, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil || math.IsNaN(n):
		return 0, fmt.Errorf("%q is not a number: write %s", userinput.Shorten(text), f.Want)
	case n < bound(f.Min, math.Inf(-1)):
		return 0, fmt.Errorf("%s is too small: write %s or more", text, f.Min)
	case n > bound(f.Max, math.Inf(1)):
		return 0, fmt.Errorf("%s is too large: write at most %s", text, f.Max)
	}
	return n, nil
}

// bound returns the number in the tag min or max, or absent if there is no such tag.
func bound(tag string, absent float64) float64 {
	n, err := strconv.ParseFloat(tag, 64)
	if err != nil {
		return absent
	}
	return n
}

func (f *Field) parseDuration(text string) (time.Duration, error) {
	least, _ := time.ParseDuration(f.Min) // 0 without the tag
	most, _ := time.ParseDuration(f.Max)
	d, err := ParseDuration(text, least)
	if most > 0 && d > most {
		return 0, fmt.Errorf("%s is too long: write %s or less", text, f.Max)
	}
	return d, err
}

// ParseDuration reads a duration in the grammar of model.ParseDuration. It rejects one that is shorter than least.
func ParseDuration(text string, least time.Duration) (time.Duration, error) {
	d, err := model.ParseDuration(text)
	if err != nil {
		return 0, errors.New(errtext.Message(err))
	}
	if d < least {
		return 0, fmt.Errorf("%s is too short: write %v or more", text, least)
	}
	return d, nil
}
