package http

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

// runtimeRegistry is not the default registry, to which any linked library could add metrics.
var runtimeRegistry = sync.OnceValue(func() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
})

// appendRuntimeMetrics appends the standard go_* and process_* metrics in the Prometheus text format.
func appendRuntimeMetrics(text []byte) ([]byte, error) {
	families, err := runtimeRegistry().Gather()
	if err != nil {
		return nil, fmt.Errorf("collecting runtime metrics: %w", err)
	}
	out := bytes.NewBuffer(text)
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(out, family); err != nil {
			return nil, fmt.Errorf("encoding runtime metrics: %w", err)
		}
	}
	return out.Bytes(), nil
}
