package limitspec

import (
	"errors"
	"reflect"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/words"
)

// ReadCompact reads the form of variables and flags, such as "100/min,burst=20". problem gets each error, with the
// name of its field or "". The caller must still validate the limit as a whole.
func ReadCompact(name, text string, problem func(field, text string)) spec.Spec {
	var s Spec
	options := []words.Option{{Name: "name", Value: name}}
	options = append(options, words.Options(text, FieldNames(), problem)...)
	for _, option := range options {
		if err := s.setOption(option); err != nil {
			problem(option.Name, errtext.Plain(err))
		}
	}
	return s.Limit()
}

func (s *Spec) setOption(option words.Option) (err error) {
	switch option.Name {
	case "rates": // each rate is an option of its own
		var rate bucket.Rate
		rate, err = bucket.ParseRate(option.Value)
		s.Rates = append(s.Rates, rate)
	case "costs":
		s.Costs, err = words.Costs(option.Value)
	case "plans":
		err = onlyInFile("plans: {pro: {rate: 10/s, burst: 50}}")
	case "overrides":
		err = onlyInFile("overrides: [{key: vip, plan: pro}]")
	default:
		err = specFields.Field(option.Name).Set(reflect.ValueOf(s).Elem(), option.Value)
	}
	return err
}

func onlyInFile(example string) error {
	return errors.New("cannot be written here: define the limit in a file, with " + example +
		", and give it with --config")
}
