package anomaly

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

// This file simulates the ordinary work of a team, independently of how the detector works.

const (
	simulatedDays = 30
	oneDay        = 24 * time.Hour
)

// monday is the first simulated day.
var monday = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)

type dice struct{ *rand.Rand }

func (d dice) chance(p float64) bool  { return d.Float64() < p }
func (d dice) between(lo, hi int) int { return lo + d.IntN(hi-lo+1) }
func (d dice) hours(lo, hi float64) time.Duration {
	return time.Duration((lo + d.Float64()*(hi-lo)) * float64(time.Hour))
}

// favourite returns a random number from 0 to n-1, biased towards low numbers.
func (d dice) favourite(n int) int { return int(float64(n) * math.Pow(d.Float64(), 4)) }

// anywhere is an address on the internet.
func (d dice) anywhere() netip.Addr { return address(d.between(11, 120), d.IntN(256), d.IntN(256)) }

func address(a, b, c int) netip.Addr { return netip.AddrFrom4([4]byte{byte(a), byte(b), byte(c), 7}) }

func secret(dir string, n int) string { return fmt.Sprintf("secret/%s/%d", dir, n) }

// An actor is an identity and all its activity. A moment holds its uses in one journal batch.
type actor struct {
	Identity
	role    string
	moments [][]Use
	secrets []string      // those that it reads most
	place   netip.Addr    // its usual address
	begins  time.Duration // start of its working day, from midnight UTC
	away    [2]int        // the first and last day of a holiday
	ends    int           // the day it leaves or is retired, or 0
}

func (a *actor) add(at time.Time, from netip.Addr, act Act, times int, paths ...string) {
	network, _ := from.Prefix(24)
	var uses []Use
	for _, path := range paths {
		uses = append(uses, Use{Act: act, Path: path, Network: network, Address: from, First: at, Last: at.Add(10 * time.Second), Times: uint64(times)})
	}
	if len(uses) > 0 && !at.Before(monday) {
		a.moments = append(a.moments, uses)
	}
}

func (a *actor) login(at time.Time, from netip.Addr, times int) {
	a.add(at.Add(-time.Second), from, Login, times, "")
}

func (a *actor) sort() {
	slices.SortStableFunc(a.moments, func(x, y []Use) int { return x[0].First.Compare(y[0].First) })
}

func dayOf(n int) time.Time { return monday.Add(time.Duration(n) * oneDay) }

func weekend(day int) bool { return day%7 >= 5 }

func some(dir string, from, n int) (paths []string) {
	for i := range n {
		paths = append(paths, secret(dir, from+i))
	}
	return paths
}

// newTeam returns 200 people, 60 services, 30 pipelines and 20 cron jobs.
func newTeam(d dice) (team []*actor) {
	for _, kind := range []struct {
		n    int
		make func(dice, int) *actor
	}{{200, newPerson}, {60, newService}, {30, newPipeline}, {20, newCronJob}} {
		for i := range kind.n {
			a := kind.make(d, i)
			a.sort()
			team = append(team, a)
		}
	}
	return team
}

// A person works in one of six time zones: in an office, at home, in cafés and on trips. Ten are hired during the month, and
// two leave.
type person struct {
	*actor
	d                 dice
	dir               string
	office, home, vpn netip.Addr
	own               []int // the team's secrets, most used first
}

func newPerson(d dice, i int) *actor {
	site := d.IntN(6)
	zone := time.Duration([]float64{-8, -5, 0, 1, 5.5, 9}[site] * float64(time.Hour))
	p := &person{actor: &actor{Name: fmt.Sprint("oidc/person", i), role: "person", begins: d.hours(7, 10.5) - zone, away: [2]int{-1, -1}},
		d: d, dir: fmt.Sprint("team", i%20), office: address(130+site, 1, d.IntN(2)), home: d.anywhere(), vpn: address(10, 8, 0), own: d.Perm(60)}
	p.place, p.secrets = p.office, []string{secret(p.dir, p.own[0]), secret(p.dir, p.own[1])}
	atHome, busy := []float64{0.05, 0.4, 1}[d.IntN(3)], d.between(1, 12)
	if atHome == 1 {
		p.place = p.home
	}
	newLine, newProvider := d.chance(0.3), d.chance(0.1) // the address at home changes a little, or wholly
	hired, trip, shift, onCall := 0, [2]int{-1, -1}, time.Duration(0), -1
	switch {
	case i < 10:
		hired = d.between(3, 22)
	case i < 12:
		p.ends = d.between(10, 22)
	}
	if d.chance(0.3) {
		p.away[0] = d.IntN(simulatedDays)
		p.away[1] = p.away[0] + d.between(2, 16)
	}
	if d.chance(0.25) {
		trip[0] = d.IntN(simulatedDays)
		trip[1] = trip[0] + d.between(1, 5)
		if d.chance(0.35) {
			shift = d.hours(5, 9) * time.Duration(1-2*d.IntN(2))
		}
	}
	if d.chance(0.2) {
		onCall = d.IntN(5)
	}
	hotel, customer := d.anywhere(), d.anywhere()
	for day := hired; day < simulatedDays && (p.ends == 0 || day < p.ends); day++ {
		home := p.home.As4()
		if newProvider && d.chance(0.15) {
			p.home = d.anywhere()
		} else if newLine && d.chance(0.3) {
			p.home = address(int(home[0]), int(home[1]), d.IntN(256))
		}
		start := dayOf(day).Add(p.begins + d.hours(-1, 1))
		switch {
		case day >= p.away[0] && day <= p.away[1]:
			if d.chance(0.02) { // paged while on holiday
				p.session(start.Add(d.hours(0, 12)), d.anywhere())
			}
			continue
		case day >= trip[0] && day <= trip[1]:
			p.work(start.Add(shift), busy/2+1, hotel, customer, p.vpn)
			continue
		case weekend(day):
			if d.chance(0.05) {
				p.session(start.Add(d.hours(0, 12)), p.home)
			}
		case d.chance(0.03):
			p.work(start, busy, d.anywhere(), p.home)
		case d.chance(atHome):
			p.work(start, busy, p.home, p.home, p.vpn)
		default:
			p.work(start, busy, p.office)
		}
		if d.chance(0.08) {
			p.session(start.Add(d.hours(10, 15)), p.home)
		}
		if day/7 == onCall && d.chance(0.3) {
			p.paged(start.Add(d.hours(15, 21)))
		}
	}
	return p.actor
}

func (p *person) work(start time.Time, busy int, places ...netip.Addr) {
	d := p.d
	when := func() time.Time { return start.Add(d.hours(0, 9)) }
	where := func() netip.Addr { return places[d.IntN(len(places))] }
	for range d.between(busy/3, busy) {
		p.session(when(), where())
	}
	if d.chance(0.02) { // begins with a new project
		p.add(when(), where(), Read, 1, some(fmt.Sprint("project", d.IntN(1000)), 0, d.between(4, 18))...)
	}
	if d.chance(0.004) { // compares or exports a whole directory
		p.add(when(), where(), Read, 1, some(p.dir, 0, d.between(20, 45))...)
	}
	if d.chance(0.01) { // a script in a loop
		p.add(when(), where(), Read, d.between(30, 200), p.secrets...)
	}
	if d.chance(0.01) { // lacks a permission and tries other paths
		p.add(when(), where(), Refused, d.between(1, 4), some("other", d.IntN(1000), d.between(2, 7))...)
	}
}

func (p *person) session(at time.Time, from netip.Addr) {
	d := p.d
	if d.chance(0.3) {
		p.login(at, from, 1)
	}
	if d.chance(0.05) { // a typing error
		p.add(at, from, Refused, d.between(1, 2), some("typo", d.IntN(1e6), d.between(1, 2))...)
	}
	var paths []string
	for range d.between(1, 4) {
		paths = append(paths, secret(p.dir, p.own[d.favourite(len(p.own))]))
	}
	p.add(at.Add(time.Minute), from, Read, d.between(1, 3), paths...)
}

// paged simulates a night on call, with production secrets that the person rarely needs.
func (p *person) paged(at time.Time) {
	from := []netip.Addr{p.home, p.vpn}[p.d.IntN(2)]
	p.login(at, from, 1)
	p.add(at, from, Read, 2, some("prod", p.d.IntN(40), p.d.between(1, 8))...)
}

// A service has ten pods, which read at their start or every five minutes. It is deployed, breaks, bursts to a thousand pods,
// and may move to another region. Two are retired.
func newService(d dice, i int) *actor {
	dir := fmt.Sprint("service", i)
	a := &actor{Name: "kubernetes/" + dir, Program: true, role: "service", secrets: some(dir, 0, d.between(2, 12))}
	region, subnets, polls, moves, burstsOften := 20+d.IntN(3), d.between(1, 4), d.chance(0.7), -1, d.chance(0.2)
	a.place = address(10, region, 0)
	if i < 2 {
		a.ends, polls = d.between(8, 11), true
	} else if d.chance(0.05) {
		moves = d.IntN(simulatedDays)
	}
	if !polls {
		a.role = "starter"
	}
	secrets := a.secrets
	start := func(at time.Time, pods, subnets int) {
		for s := range subnets {
			a.login(at, address(10, region, s), pods/subnets)
			a.add(at, address(10, region, s), Read, pods/subnets, secrets...)
		}
	}
	for day := 0; day < simulatedDays && (a.ends == 0 || day < a.ends); day++ {
		if day == moves {
			region += 10
		}
		deploy, burst, burstHours := -1, -1, d.between(1, 3)
		if day == 0 || !weekend(day) && d.chance(0.3) {
			deploy = d.between(8, 18)
		}
		if d.chance(0.02) || burstsOften && d.chance(0.15) {
			burst = d.IntN(24)
		}
		for hour := range 24 {
			at, pods, nets := dayOf(day).Add(time.Duration(hour)*time.Hour), 10, subnets
			if hour == deploy {
				if d.chance(0.15) {
					secrets = some(dir, 0, len(secrets)+d.between(1, 3))
				}
				if d.chance(0.04) { // its policy lacks a path, and it tries in a loop
					a.add(at.Add(time.Minute), address(10, region, 0), Refused, d.between(100, 3000), some("missing", day, d.between(1, 2))...)
				}
				start(at.Add(d.hours(0, 1)), pods, nets)
			}
			if burst >= 0 && hour >= burst && hour < burst+burstHours {
				pods, nets = 1000, 20
				if hour == burst {
					start(at.Add(time.Minute), pods, nets)
				}
			}
			if polls {
				a.login(at.Add(2*time.Minute), address(10, region, 0), pods/10) // tokens last ten hours
				for s := range nets {
					a.add(at.Add(d.hours(0.1, 0.9)), address(10, region, s), Read, 12*pods/nets, secrets...)
				}
			} else if d.chance(0.05) { // a pod is replaced
				start(at.Add(d.hours(0, 1)), 1, 1)
			}
		}
	}
	return a
}

// A pipeline runs on each push: some twenty times a day, others once a week. Most run on hosted runners all over a cloud's
// address range.
func newPipeline(d dice, i int) *actor {
	dir := fmt.Sprint("pipeline", i)
	a := &actor{Name: "jwt/" + dir, role: "pipeline", secrets: some(dir, 0, d.between(1, 6)),
		place: address(10, 40, 0), begins: d.hours(0, 16)}
	rented, perDay, secrets := d.chance(0.7), []float64{0.2, 1, 5, 20}[d.IntN(4)], a.secrets
	for day := range simulatedDays {
		if d.chance(0.03) {
			secrets = some(dir, 0, len(secrets)+d.between(1, 2))
		}
		for range 40 {
			if !d.chance(perDay/40) || weekend(day) && !d.chance(0.05) {
				continue
			}
			at, jobs := dayOf(day).Add(a.begins+d.hours(0, 11)), 1
			if d.chance(0.05) {
				jobs = d.between(10, 40)
			}
			for range jobs {
				from := address(10, 40, d.IntN(2))
				if rented {
					from = address(140, d.IntN(60), d.IntN(256))
				}
				a.login(at, from, 1)
				a.add(at, from, Read, 1, secrets...)
			}
		}
	}
	return a
}

// A cron job runs each hour, day or week, and is sometimes run again by hand. One is a backup of a growing store. Summer time
// begins on the 28th day.
func newCronJob(d dice, i int) *actor {
	dir := fmt.Sprint("cron", i)
	a := &actor{Name: "approle/" + dir, Program: true, secrets: some(dir, 0, d.between(1, 5)),
		place: address(10, 50, i%3), begins: d.hours(0, 23)}
	every := []int{24, 24, 24, 1, 168}[i%5]
	a.role = fmt.Sprint("cron", every)
	run := func(at time.Time) {
		a.login(at, a.place, 1)
		a.add(at, a.place, Read, 1, a.secrets...)
		if i == 0 {
			a.add(at, a.place, Read, 1, some("all", 0, 2000+int(at.Sub(monday)/oneDay)*15)...)
		}
	}
	for hour := 0; hour < simulatedDays*24; hour += every {
		at := monday.Add(time.Duration(hour)*time.Hour + a.begins%(time.Duration(every)*time.Hour))
		if hour >= 27*24 {
			at = at.Add(-time.Hour)
		}
		run(at)
		if d.chance(0.02) {
			run(at.Add(d.hours(0.2, 10)))
		}
	}
	return a
}
