// Package definition reads limits from YAML files and JSON bodies. So both have the same fields, values and messages.
//
// A [Value] is a parsed piece of a document. A field is one setting of a limit. A path names a field in a message, such
// as "limits[0].plans.pro.rate".
//
// The package refuses unknown fields, repeated fields and wrong types. It reports every mistake, with advice. A
// returned limit is valid by itself, but its parent may not exist.
package definition
