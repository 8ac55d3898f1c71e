package sqlconn

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"jetway/internal/problem"
)

// This file refuses connection strings that are written for other clients. They would fail at each login, with an error
// that can quote the password.

// clientKeys are those of psql and of lib/pq.
const clientKeys = `application_name binary_parameters channel_binding client_encoding connect_timeout database dbname
	disable_prepared_binary_result fallback_application_name gssdelegation gssencmode gsslib host hostaddr keepalives
	keepalives_count keepalives_idle keepalives_interval krbspn krbsrvname load_balance_hosts max_protocol_version
	min_protocol_version oauth_client_id oauth_client_secret oauth_issuer oauth_scope options passfile password port
	replication require_auth requirepeer requiressl scram_client_key scram_server_key service ssl ssl_max_protocol_version
	ssl_min_protocol_version sslcert sslcertmode sslcompression sslcrl sslcrldir sslinline sslkey sslkeylogfile sslmode
	sslnegotiation sslpassword sslrootcert sslsni target_session_attrs tz user`

// serverKeys are patterns for the settings that a session of PostgreSQL can change. Those of extensions have a dot.
const serverKeys = `*.* allow_* application_name array_nulls backend_flush_after backslash_quote backtrace_functions
	bytea_output check_function_bodies client_connection_check_interval client_encoding client_min_messages commit_delay
	commit_siblings compute_query_id constraint_exclusion *_cost createrole_self_grant cursor_tuple_fraction datestyle
	deadlock_timeout debug_* default_statistics_target default_table* default_text_search_config default_toast_compression
	default_transaction_* default_with_oids dynamic_library_path effective_* enable_* escape_string_warning event_triggers
	exit_on_error extension_* extra_float_digits file_copy_method force_parallel_mode *_collapse_limit geqo* gin_*
	hash_mem_multiplier icu_validation_level idle_*session_timeout ignore_checksum_failure ignore_system_indexes
	intervalstyle io_combine_limit jit* lc_* lo_compat_privileges lock_timeout log_* maintenance_io_concurrency
	max_parallel_* max_stack_depth md5_password_warnings *_mem min_parallel_* operator_precedence_warning
	parallel_leader_participation password_encryption plan_cache_mode post_auth_delay *_preload_libraries
	quote_all_identifiers recursive_worktable_factor restrict_nonsystem_relation_kind role row_security scram_iterations
	search_path seed session_authorization session_replication_role ssl_renegotiation_limit standard_conforming_strings
	statement_timeout stats_fetch_consistency synchronize_seqscans synchronous_commit tcp_keepalives_* tcp_user_timeout
	temp_* timezone timezone_abbreviations trace_* track_* transaction_* transform_null_equals update_process_title vacuum_*
	wal_* xmlbinary xmloption zero_damaged_pages`

// checkDialect returns an error for a key that neither psql nor the server knows, and for a value that has swallowed other
// settings.
func (s settings) checkDialect() error {
	const form = `a DSN as for psql, such as "host=db user=lb password=secret dbname=name"`
	hasLogin := regexp.MustCompile(`(?i)(^|[\s;,&?])(password|pwd)\s*=|://[^/]*:[^/]*@`)
	hasSetting := regexp.MustCompile(`;[\w ]+=`)
	isNoHost := regexp.MustCompile(`(^|,)[^/@,][^,]*[;=&@]`) // a socket begins with / or @
	for key, value := range s {
		isName := key == "host" || key == "user" || key == "dbname" || key == "database"
		if !strings.HasSuffix(key, "password") && hasLogin.MatchString(value) || isName && hasSetting.MatchString(value) ||
			key == "host" && isNoHost.MatchString(value) {
			return problem.New("cannot read the DSN: one value contains other settings; spaces separate them, or & in a URL", form)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s)) {
		switch {
		case isKnownKey(key):
		case key == "schema" || key == "currentSchema":
			return problem.New("PostgreSQL does not know "+key+" in the DSN", "search_path")
		case key == "pgbouncer":
			return problem.New("PostgreSQL does not know pgbouncer in the DSN", "a DSN without it, which also works with PgBouncer")
		default: // it can be a part of the password
			return problem.New("the DSN has a key that neither psql nor PostgreSQL knows", form+`, and other settings of the server as options='-c NAME=VALUE'`)
		}
	}
	return nil
}

func isKnownKey(key string) bool {
	return slices.Contains(strings.Fields(clientKeys), key) || slices.ContainsFunc(strings.Fields(serverKeys), func(pattern string) bool {
		matches, _ := path.Match(pattern, strings.ToLower(key))
		return matches
	})
}
