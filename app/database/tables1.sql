CREATE TABLE jetway_schema (version int PRIMARY KEY, installation text);
INSERT INTO jetway_schema VALUES (1, NULL);

-- Each write raises this number first. A sequence would let a reader pass a change that is not committed yet.
CREATE TABLE jetway_head (one bool PRIMARY KEY CHECK (one), change bigint NOT NULL);
INSERT INTO jetway_head VALUES (true, 0);

CREATE TABLE jetway_records (
  kind text COLLATE "C",
  key bytea,
  reach text COLLATE "C", -- '*', or the one site that gets it
  site text NOT NULL,     -- that has written it
  record bytea NOT NULL,
  goes_first bool NOT NULL,
  expires timestamptz,
  change bigint NOT NULL,
  CONSTRAINT jetway_records_pkey PRIMARY KEY (kind, key, reach));
CREATE INDEX ON jetway_records (change);
CREATE INDEX ON jetway_records (expires) WHERE expires IS NOT NULL;
CREATE INDEX ON jetway_records (reach) WHERE goes_first;

CREATE TABLE jetway_holds (key bytea PRIMARY KEY, holder bigint NOT NULL, until timestamptz NOT NULL);

CREATE TABLE jetway_usage (
  period_from timestamptz NOT NULL,
  period_to timestamptz NOT NULL,
  site text NOT NULL,
  load_balancer text NOT NULL,
  tenant text COLLATE "C",
  tenant_id bigint,
  tenant_text_id text NOT NULL,
  after_deletion bigint,
  service text COLLATE "C",
  plan text NOT NULL,
  requests bigint NOT NULL,
  status_1xx bigint NOT NULL,
  status_2xx bigint NOT NULL,
  status_3xx bigint NOT NULL,
  status_4xx bigint NOT NULL,
  status_5xx bigint NOT NULL,
  refused bigint NOT NULL,
  bytes_in bigint NOT NULL,
  bytes_out bigint NOT NULL,
  member_seconds numeric NOT NULL,
  queue_seconds numeric NOT NULL,
  counted_at bigint NOT NULL,
  folder text COLLATE "C",
  file text COLLATE "C",
  CONSTRAINT jetway_usage_pkey PRIMARY KEY (folder, file, tenant, service, tenant_id, after_deletion)) WITH (fillfactor = 80);
CREATE INDEX ON jetway_usage (period_from);
CREATE INDEX ON jetway_usage (tenant, period_from);
CREATE INDEX ON jetway_usage (tenant_id, period_from);

CREATE TABLE jetway_usage_files (
  folder text COLLATE "C",
  file text COLLATE "C",
  node text NOT NULL,
  site text NOT NULL,
  period_from timestamptz NOT NULL,
  period_to timestamptz NOT NULL,
  total bigint NOT NULL, -- of all its numbers, so that an older copy replaces nothing
  is_closed bool NOT NULL,
  problem text NOT NULL,
  CONSTRAINT jetway_usage_files_pkey PRIMARY KEY (folder, file));
CREATE INDEX ON jetway_usage_files (period_to);

CREATE TABLE jetway_usage_nodes (
  site text,
  node text, -- empty: usage up to this time was removed
  until timestamptz NOT NULL,
  has_left bool NOT NULL,
  CONSTRAINT jetway_usage_nodes_pkey PRIMARY KEY (site, node));
