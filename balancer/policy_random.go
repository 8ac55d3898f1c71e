package balancer

import "math"

// randomChoice chooses any member. Heavy members are chosen more often.
type randomChoice struct{}

func randomPolicy() Policy {
	return Policy{Name: "random", NewPicker: func(*Candidates) Picker { return randomChoice{} }}
}

// Pick implements Picker.
func (randomChoice) Pick(c *Candidates) int {
	for range drawsMax {
		i := c.Draw()
		if _, ok := c.Load(i); ok {
			return i
		}
	}
	return c.drawAvailable()
}

// Score implements Picker.
func (randomChoice) Score(*Candidates, int) float64 { return math.NaN() }

// Reason implements Picker.
func (randomChoice) Reason(*Candidates) string { return "the only available member" }
