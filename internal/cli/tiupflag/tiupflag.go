// Package tiupflag lets commands accept tiup's spelling of a flag.
package tiupflag

import "github.com/spf13/pflag"

// AcceptFormat makes --format another name of --output, and "default" another name of its value "text". The flag
// --output must be in flags.
func AcceptFormat(flags *pflag.FlagSet) {
	output := flags.Lookup("output")
	output.Value = formatValue{output.Value}

	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "format" {
			return "output"
		}

		return pflag.NormalizedName(name)
	})
}

type formatValue struct{ pflag.Value }

func (v formatValue) Set(format string) error {
	if format == "default" {
		format = "text"
	}

	return v.Value.Set(format)
}
