package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// database stands in for your SQL database. It is a directory that all replicas share:
//
//	customers/API_KEY   a customer, as JSON
//	calls/MONTH/ID      one byte for each call, because several processes can safely append to a file
type database string

type customer struct {
	ID        string `json:"id"`
	PerMinute int64  `json:"per_minute"`
	PerMonth  int64  `json:"per_month"`
}

type usage struct {
	customer
	calls int64
}

var (
	errUnknownKey = errors.New("unknown API key")
	validKey      = regexp.MustCompile(`^[\w-]{1,64}$`)
)

// customer is SELECT id, per_minute, per_month FROM customers WHERE api_key = ?.
func (db database) customer(apiKey string) (c customer, err error) {
	if !validKey.MatchString(apiKey) {
		return c, errUnknownKey
	}
	row, err := os.ReadFile(filepath.Join(string(db), "customers", apiKey))
	if errors.Is(err, fs.ErrNotExist) {
		return c, errUnknownKey
	}
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(row, &c); err != nil {
		return c, fmt.Errorf("a customer's row is invalid: %w", err)
	}
	return c, nil
}

// recordCall is INSERT INTO calls (month, id) VALUES (?, ?).
func (db database) recordCall(c customer, month time.Time) error {
	path := db.callsFile(c, month)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(".")
	return errors.Join(err, file.Close())
}

// usage is SELECT customers.*, count(*) FROM customers JOIN calls USING (id) WHERE month = ? GROUP BY id.
func (db database) usage(month time.Time) (rows []usage, err error) {
	files, err := os.ReadDir(filepath.Join(string(db), "customers"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		c, err := db.customer(file.Name())
		if err != nil {
			log.Printf("skipping a customer: %v", err)
			continue
		}
		calls, err := os.Stat(db.callsFile(c, month))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		rows = append(rows, usage{c, calls.Size()})
	}
	return rows, nil
}

func (db database) callsFile(c customer, month time.Time) string {
	return filepath.Join(string(db), "calls", month.Format("2006-01"), c.ID)
}
