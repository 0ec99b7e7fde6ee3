module github.com/jatah-io/jatah/test/schemas

go 1.26.0

require (
	github.com/getkin/kin-openapi v0.154.0
	github.com/jatah-io/jatah v0.0.0
	github.com/santhosh-tekuri/jsonschema/v6 v6.0.3
)

require (
	github.com/go-openapi/jsonpointer v0.22.5 // indirect
	github.com/go-openapi/swag/jsonname v0.25.5 // indirect
	go.yaml.in/yaml/v4 v4.0.0 // indirect
	golang.org/x/text v0.42.0 // indirect
)

replace github.com/jatah-io/jatah => ../..
