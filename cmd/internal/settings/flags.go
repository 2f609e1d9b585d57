package settings

import "github.com/spf13/pflag"

// ParseFlags is flags.Parse. After an error it still sets the flags that are correct, since they may say where the daemon's
// previous process ran, or that this one is only to check its settings.
func ParseFlags(flags *pflag.FlagSet, args []string) error {
	err := flags.Parse(args)
	if err == nil {
		return nil
	}
	done := map[string]bool{}
	flags.Visit(func(f *pflag.Flag) { done[f.Name] = true })
	flags.ParseErrorsAllowlist.UnknownFlags = true
	_ = flags.ParseAll(args, func(f *pflag.Flag, value string) error {
		if !done[f.Name] { // a list would get its items twice
			_ = flags.Set(f.Name, value)
		}
		return nil
	})
	return err
}

// Outside returns the value that a flag or variable gives to a key for text, "" if neither does.
func Outside(flags *pflag.FlagSet, name string) string {
	if v := resolver(flags, Key{Name: name}); v.IsSet(name) {
		return v.GetString(name)
	}
	return ""
}
