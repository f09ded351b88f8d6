package main

import (
	"time"

	"github.com/conclave-secrets/conclave/internal/notice"
	"github.com/conclave-secrets/conclave/server"
)

// terminationSettings say where a node learns that its machine will end.
var terminationSettings = []setting{
	{key: "termination.source", value: "NAME", usage: "leave the cluster when this source says that the machine will end: aws, azure, google or file (default: look for no notice)", set: text(func(c *server.Config) *string { return &c.Termination.Source })},
	{key: "termination.file", value: "FILE", usage: "with the source file: the machine will end when this file appears", set: text(func(c *server.Config) *string { return &c.Termination.File })},
	{key: "termination.metadata_address", value: "HOST:PORT", usage: "where the cloud's metadata service answers (default " + notice.MetadataAddress + ")", set: text(func(c *server.Config) *string { return &c.Termination.MetadataAddress })},
	{key: "termination.wait", value: "DURATION", usage: "how long to wait for a successor after a notice that names no time (default 10m)", set: duration(func(c *server.Config) *time.Duration { return &c.Termination.Wait })},
	{key: "termination.stop_is_final", truth: true, value: "BOOL", usage: "leave also when the machine is only said to stop, because it is deleted or never started again (default false)", set: truth(func(c *server.Config) *bool { return &c.Termination.StopIsFinal })},
}
