package bench

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"
)

// contest is one load for one or more services. They take turns, since the speed of a machine changes from
// one minute to the next: only slices side by side can be compared.
type contest struct {
	work string
	Load
	services []Service
	// rounds is how many slices each service gets.
	rounds int
	slice  time.Duration
}

// Result is what a contest has measured.
type Result struct {
	// Work is the name of the work.
	Work     string `json:"work"`
	Callers  int    `json:"callers"`
	Sessions int    `json:"sessions"`
	// Seconds is how long each service was measured.
	Seconds  float64  `json:"seconds"`
	Services []Figure `json:"services"`
}

// Figure is what one service did. Times are in milliseconds.
type Figure struct {
	// Service is the name of the service.
	Service string `json:"service"`
	// Pairs is how often a lock was taken and unlocked.
	Pairs     uint64  `json:"pairs"`
	PerSecond float64 `json:"pairs_per_second"`
	// MedianPerSecond is the rate of the median slice.
	MedianPerSecond float64 `json:"median_pairs_per_second"`
	P50             float64 `json:"p50_ms"`
	P90             float64 `json:"p90_ms"`
	P99             float64 `json:"p99_ms"`
	P999            float64 `json:"p999_ms"`
	Longest         float64 `json:"longest_ms"`
	// Messages is how many messages the nodes sent for a pair, heartbeats included; absent if that is not known.
	Messages *float64 `json:"messages_per_pair,omitempty"`
	// Ratio divides the first service's rates by this one's, slice by slice. The first has none.
	Ratio *Ratio `json:"ratio,omitempty"`

	times *histogram
	rates []float64 // of the slices
}

// Ratio is how many times as many pairs one service did as another: the median of all slices, the
// least and the most.
type Ratio struct {
	Median float64 `json:"median"`
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`
}

// run logs in at all services and measures them in turns.
func (c contest) run(ctx context.Context) (result *Result, err error) {
	all := make([]*sessions, len(c.services))
	for i, service := range c.services {
		if all[i], err = open(ctx, service, c.Sessions); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, all[i].close(ctx)) }()
		if g, ok := service.(*gulm); ok && g.join.Cache != nil {
			if err := all[i].warmUp(ctx, c.Load); err != nil {
				return nil, err
			}
		}
	}

	sums := make([]measured, len(all))
	rates := make([][]float64, len(all))
	for range c.rounds {
		for i, s := range all {
			before := messagesOf(c.services[i])
			m, err := s.run(ctx, c.Load, c.slice)
			if err != nil {
				return nil, err
			}
			m.messages = messagesOf(c.services[i]) - before
			sums[i].add(m)
			rates[i] = append(rates[i], m.rate())
		}
	}

	result = &Result{Work: c.work, Callers: c.Callers, Sessions: c.Sessions, Seconds: (time.Duration(c.rounds) * c.slice).Seconds()}
	for i, service := range c.services {
		f := newFigure(service.Name(), &sums[i])
		f.MedianPerSecond, f.rates = median(rates[i]), rates[i]
		if i > 0 {
			f.Ratio = compare(rates[0], rates[i])
		}
		result.Services = append(result.Services, f)
	}
	return result, nil
}

// messagesOf returns how many messages the nodes of a service have sent, not a number if that is not known.
func messagesOf(s Service) float64 {
	if g, ok := s.(*gulm); ok && g.network != nil {
		return float64(g.network.writes.Load())
	}
	return math.NaN()
}

// newFigure returns what a service did.
func newFigure(service string, m *measured) Figure {
	quantile := func(part float64) float64 { return milliseconds(m.times.quantile(part)) }
	f := Figure{
		Service: service, Pairs: m.times.count, PerSecond: m.rate(), MedianPerSecond: m.rate(),
		P50: quantile(0.5), P90: quantile(0.9), P99: quantile(0.99), P999: quantile(0.999),
		Longest: milliseconds(m.times.longest), times: &m.times,
	}
	if perPair := m.messages / float64(m.times.count); !math.IsNaN(perPair) {
		f.Messages = &perPair
	}
	return f
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// compare returns the ratio of two lists of rates, taken side by side.
func compare(rates, others []float64) *Ratio {
	ratios := make([]float64, len(rates))
	for i := range rates {
		if others[i] == 0 {
			return nil // one pair took longer than a slice
		}
		ratios[i] = rates[i] / others[i]
	}
	return &Ratio{Median: median(ratios), Least: slices.Min(ratios), Most: slices.Max(ratios)}
}

// median returns the middle one of at least one value, or the mean of the middle two.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
