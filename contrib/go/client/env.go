package client

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

const defaultURL = "http://127.0.0.1:7942"

// ConfigFromEnv reads the same variables as the veena command, including those that client.env sets: VEENA_URL,
// VEENA_CACERT, and as credentials VEENA_TOKEN_FILE, VEENA_TOKEN, or VEENA_USER with VEENA_PASSWORD_FILE or
// VEENA_PASSWORD, in that order of precedence. Without VEENA_URL, the server is http://127.0.0.1:7942.
// VEENA_LEARN_SERVERS=off sets DisableLearning.
func ConfigFromEnv() (Config, error) {
	config := Config{
		URLs:      []string{defaultURL},
		CAFile:    os.Getenv("VEENA_CACERT"),
		TokenFile: os.Getenv("VEENA_TOKEN_FILE"),
		Token:     strings.TrimSpace(os.Getenv("VEENA_TOKEN")),
		User:      os.Getenv("VEENA_USER"),
		Password:  os.Getenv("VEENA_PASSWORD"),
	}
	// An empty variable leaves no URL, which New rejects. It is not a reason to use another cluster.
	if urls, isSet := os.LookupEnv("VEENA_URL"); isSet {
		config.URLs = strings.Fields(strings.ReplaceAll(urls, ",", " "))
	}
	switch os.Getenv("VEENA_LEARN_SERVERS") {
	case "", "on":
	case "off":
		config.DisableLearning = true
	default:
		return Config{}, errors.New("veena: VEENA_LEARN_SERVERS must be on or off")
	}
	if path := os.Getenv("VEENA_PASSWORD_FILE"); path != "" && config.TokenFile == "" && config.Token == "" {
		password, err := readPassword(path)
		if err != nil {
			return Config{}, fmt.Errorf("veena: VEENA_PASSWORD_FILE: %w", err)
		}
		config.Password = password
	}
	return config, nil
}

// readPassword returns the first line that is not blank, without a BOM or line end.
func readPassword(path string) (string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	for line := range strings.SplitSeq(strings.TrimPrefix(string(text), "\uFEFF"), "\n") {
		if strings.TrimSpace(line) != "" {
			return strings.TrimSuffix(line, "\r"), nil
		}
	}
	return "", errors.New(path + " is empty")
}
