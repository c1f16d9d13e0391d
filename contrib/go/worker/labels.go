package worker

import "encoding/json"

// Labels are a topic's labels at one moment. Unlike a map, they keep [Shard] comparable, and goroutines can share them.
type Labels struct{ text string }

// Map returns a new map with all labels.
func (l Labels) Map() map[string]string {
	all := map[string]string{}
	_ = json.Unmarshal([]byte(l.text), &all) // It fails only for the empty text, which has no labels.
	return all
}

// Get returns a label's value, or "" if the topic lacks that label.
func (l Labels) Get(key string) string { return l.Map()[key] }
