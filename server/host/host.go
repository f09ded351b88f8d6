// Package host reports what the OS knows about this process and its machine. It only reads, and omits what the OS does not
// provide.
package host

import (
	"bufio"
	"bytes"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	vaulthttp "github.com/conclave-secrets/conclave/transport/http"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// started approximates when this process started.
var started = time.Now()

// ProcessNumbers returns metrics for this process's resource usage.
func ProcessNumbers() metrics.Samples {
	all := metrics.Samples{metrics.Goroutines.Is(float64(runtime.NumGoroutine())), metrics.StartTime.At(started)}
	of := []*metrics.Metric{metrics.Heap, metrics.Memory, metrics.GCCycles, metrics.HeapObjects}
	read := []runtimemetrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/objects:objects"}}
	runtimemetrics.Read(read)
	for i, s := range read {
		if s.Value.Kind() == runtimemetrics.KindUint64 {
			all = append(all, of[i].Is(float64(s.Value.Uint64())))
		}
	}
	if used, known := cpuTime(); known {
		all = append(all, metrics.CPU.Is(used.Seconds()))
	}
	if files, err := os.ReadDir("/proc/self/fd"); err == nil {
		all = append(all, metrics.OpenFiles.Is(float64(len(files))))
	}
	return all
}

// Limits returns metrics for this process's resource limits.
func Limits() metrics.Samples {
	all := memoryLimits(os.DirFS("/proc"), os.DirFS("/sys/fs/cgroup"))
	if files, err := vfs.MaxOpenFiles(); err == nil {
		all = append(all, metrics.OpenFilesLimit.Is(float64(files)))
	}
	return all
}

// Memory returns how many bytes this process may use: the machine's memory, its cgroup's limit or GOMEMLIMIT, whichever is the
// lowest at the first call. It returns 0 if none is known.
func Memory() int64 { return memory() }

var memory = sync.OnceValue(func() int64 {
	least := debug.SetMemoryLimit(-1) // a negative argument only reads the limit
	for _, s := range memoryLimits(os.DirFS("/proc"), os.DirFS("/sys/fs/cgroup")) {
		if s.Name == metrics.MemoryLimit.Name {
			least = min(least, int64(s.Value))
		}
	}
	if least == math.MaxInt64 {
		return 0
	}
	return least
})

// memoryLimits returns the machine's memory limits, or the lowest limits of the process's cgroup and its ancestors (cgroups(7),
// version 2).
func memoryLimits(proc, groups fs.FS) (all metrics.Samples) {
	own := "."
	pairs(proc, "self/cgroup", func(hierarchy, rest string) {
		if dir, ok := strings.CutPrefix(rest, ":/"); ok && hierarchy == "0" {
			own = path.Clean(dir)
		}
	})
	machine := readMeminfo(proc)
	for _, l := range []struct {
		metric        *metrics.Metric
		machine, file string
	}{{metrics.MemoryLimit, "MemTotal", "memory.max"}, {metrics.Swap, "SwapTotal", "memory.swap.max"}} {
		most, known := machine[l.machine]
		if !known {
			continue
		}
		for dir, last := own, ""; dir != last; dir, last = path.Dir(dir), dir {
			text, _ := fs.ReadFile(groups, path.Join(dir, l.file)) // no file, or "max", sets no limit
			if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
				most = min(most, n)
			}
		}
		all = append(all, l.metric.Is(float64(most)))
	}
	return all
}

// Describe describes the machine as it is now.
func Describe() *vaulthttp.Host {
	host := readHost(os.DirFS("/proc"))
	host.Timestamp = time.Now().UTC()
	if host.Machine.Hostname == "" {
		host.Machine.Hostname, _ = os.Hostname() // it stays empty on error
	}
	return host
}

// readHost reads the host's description from proc(5). A field stays empty if its file is missing, as on other systems.
func readHost(proc fs.FS) *vaulthttp.Host {
	line := func(name string) string {
		text, _ := fs.ReadFile(proc, name)
		first, _, _ := strings.Cut(string(text), "\n")
		return first
	}
	host := &vaulthttp.Host{CPU: readCPUs(proc), Memory: readMemory(proc), Machine: vaulthttp.Machine{OS: runtime.GOOS, Arch: runtime.GOARCH,
		Hostname: line("sys/kernel/hostname"), Kernel: line("sys/kernel/osrelease")}}
	uptime, _, _ := strings.Cut(line("uptime"), " ")
	if seconds, err := strconv.ParseFloat(uptime, 64); err == nil {
		host.Machine.Uptime = uint64(seconds)
	}
	return host
}

// pairs iterates over "name: value" lines.
func pairs(proc fs.FS, file string, each func(name, value string)) {
	text, err := fs.ReadFile(proc, file)
	if err != nil {
		return
	}
	for s := bufio.NewScanner(bytes.NewReader(text)); s.Scan(); {
		name, value, _ := strings.Cut(s.Text(), ":")
		each(strings.TrimSpace(name), strings.TrimSpace(value))
	}
}

func readCPUs(proc fs.FS) []vaulthttp.CPU {
	cpus := []vaulthttp.CPU{}
	pairs(proc, "cpuinfo", func(name, value string) {
		if name == "processor" {
			if n, err := strconv.Atoi(value); err == nil {
				cpus = append(cpus, vaulthttp.CPU{Number: n})
			}
		}
		if len(cpus) == 0 {
			return
		}
		last := &cpus[len(cpus)-1]
		switch name {
		case "model name":
			last.Model = value
		case "cpu MHz":
			if mhz, err := strconv.ParseFloat(value, 64); err == nil {
				last.MHz = mhz
			}
		}
	})
	return cpus
}

func readMemory(proc fs.FS) vaulthttp.Memory {
	m := readMeminfo(proc)
	return vaulthttp.Memory{Total: m["MemTotal"], Available: m["MemAvailable"], Free: m["MemFree"]}
}

// readMeminfo returns bytes by name.
func readMeminfo(proc fs.FS) map[string]uint64 {
	all := map[string]uint64{}
	pairs(proc, "meminfo", func(name, value string) {
		number, isKiB := strings.CutSuffix(value, " kB")
		if kib, err := strconv.ParseUint(number, 10, 64); err == nil && isKiB {
			all[name] = kib << 10
		}
	})
	return all
}
