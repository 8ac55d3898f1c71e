ALTER TABLE jetway_usage
  ADD whole_member_seconds numeric NOT NULL DEFAULT 0,
  ADD long_work_seconds numeric NOT NULL DEFAULT 0,
  ADD unknown_amounts bigint NOT NULL DEFAULT 0,
  ADD amounts jsonb NOT NULL DEFAULT '{}';
UPDATE jetway_usage SET whole_member_seconds = member_seconds;
UPDATE jetway_schema SET version = 2;
