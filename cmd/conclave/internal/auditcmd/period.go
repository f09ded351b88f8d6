package auditcmd

import (
	"cmp"
	"errors"
	"time"

	"github.com/spf13/pflag"

	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/internal/format/duration"
)

// An instant is a flag for one end of a period: how long ago, or a time. It is zero for an age that is not positive.
type instant struct {
	time.Time
	text string
}

func (i *instant) Set(text string) error {
	if ago, err := duration.Parse(text); err == nil {
		*i = (instant{text: text})
		if ago > 0 {
			i.Time = time.Now().Add(-ago)
		}
		return nil
	}
	for _, form := range input.MomentForms {
		if t, err := time.Parse(form, text); err == nil {
			*i = instant{t, text}
			return nil
		}
	}
	return errors.New("it is neither an age such as 24h, nor a time such as 2026-07-01 or 2026-07-01T09:00:00+02:00")
}

func (i *instant) String() string { return cmp.Or(i.text, "0s") }

func (*instant) Type() string { return "moment" }

func addPeriod(flags *pflag.FlagSet, since, until *instant) {
	flags.Var(since, "since", "only records from `TIME` on: an age such as 24h, or a time, in UTC unless it has an offset")
	flags.Var(until, "until", "only records before `TIME`")
}
