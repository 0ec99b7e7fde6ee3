package limitspec

import (
	"errors"
	"reflect"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/words"
)

// ReadCompact reads the form of variables and flags, such as "100/min,burst=20". problem gets each mistake, with the
// name of its field or "". The caller must still validate the limit as a whole.
func ReadCompact(name, text string, problem func(field, text string)) jatah.Limit {
	var spec Spec
	options := []words.Option{{Name: "name", Value: name}}
	options = append(options, words.Options(text, FieldNames(), problem)...)
	for _, option := range options {
		if err := spec.setOption(option); err != nil {
			problem(option.Name, errtext.Plain(err))
		}
	}
	return spec.Limit()
}

func (s *Spec) setOption(option words.Option) (err error) {
	switch option.Name {
	case "rates": // each rate is an option of its own
		var rate jatah.Rate
		rate, err = jatah.ParseRate(option.Value)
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
