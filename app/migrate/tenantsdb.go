package migrate

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"jetway/internal/sqlconn"
)

// IsTenantsDB reports whether a path names the SQLite file in which release 0.1.0 could keep its tenants.
func IsTenantsDB(path string) bool { return filepath.Ext(path) == ".db" }

// TenantsOfDB returns the text of a tenants file with the content of that file. Removed tenants keep their IDs.
func TenantsOfDB(path string) (string, error) {
	rows, err := readTenantsDB(path)
	if err != nil {
		return "", fmt.Errorf("cannot read %q: %w", path, err)
	}
	var text strings.Builder
	text.WriteString("name,id,active,plan\n")
	err = csv.NewWriter(&text).WriteAll(rows)
	return text.String(), err
}

func readTenantsDB(path string) (list [][]string, _ error) {
	if _, err := os.Stat(path); err != nil {
		return nil, err
	}
	db := sqlconn.SQLite(path, sqlconn.Options{GiveUpAfter: 5 * time.Second})
	defer db.Close()
	rows, err := db.Query(`SELECT iif(removed, '#removed ', '') || name, id, iif(active, 'true', 'false'),
		coalesce(plan, '') FROM tenants ORDER BY id`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for err == nil && rows.Next() {
		row := make([]string, 4)
		list, err = append(list, row), rows.Scan(&row[0], &row[1], &row[2], &row[3])
	}
	return list, cmp.Or(err, rows.Err())
}
