package server

import (
	"errors"
	"strings"
	"testing"
)

// Invalid settings for termination notices are rejected by name.
func TestTerminationSettings(t *testing.T) {
	const mock = "127.0.0.1:1"
	for c, want := range map[TerminationConfig]string{
		{}:                                     "",
		{Source: "file", File: "/run/ends"}:    "",
		{Source: "aws", MetadataAddress: mock}: "",
		{Source: "gcp", MetadataAddress: mock}: "termination.source",
		{File: "/run/ends"}:                    "termination.source",
		{Source: "file"}:                       "termination.file",
		{Source: "file", File: "ends"}:         "termination.file",
		{Source: "aws", MetadataAddress: mock, File: "/run/ends"}:  "termination.file",
		{Source: "file", MetadataAddress: mock, File: "/run/ends"}: "termination.metadata_address",
		{Source: "aws", MetadataAddress: "http://" + mock}:         "termination.metadata_address",
		{Source: "aws", MetadataAddress: "canary@" + mock}:         "termination.metadata_address",
		{Source: "aws", MetadataAddress: mock, Wait: -1}:           "termination.wait",
	} {
		cfg := Config{DataDir: "data", Termination: c}
		cfg.Defaults()
		err, wrong := cfg.Validate(), &SettingError{}
		errors.As(err, &wrong)
		if wrong.Key != want || err != nil && strings.Contains(err.Error(), "canary") {
			t.Errorf("%+v: got %v, want a complaint about %q", c, err, want)
		}
	}
}
