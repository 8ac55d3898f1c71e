# Prometheus alert rules for Jetway; docs/metrics.md explains the metrics.
# promtool check rules contrib/jetway-alerts.yml
groups:
  - name: jetway
    rules:
      - alert: JetwayNotReady
        expr: jetway_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} accepts no requests"
          description: "It does not know its members yet, or it is stopping; see jetway status."
      - alert: JetwayDown
        # With several jobs whose targets are discovered, add `or absent(up{job="NAME"})` for each: one without targets has no series.
        # That also keeps the alert on after a day, when the last part has forgotten the job.
        expr: absent(jetway_build_info) or on () (max by (job) (up) == 0 and on (job) max_over_time(jetway_build_info[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus gets no metrics from any load balancer{{ with $labels.job }} of {{ . }}{{ end }}"
          description: "No load balancer responds to /metrics."
      - alert: JetwayConfigNotReloaded
        expr: jetway_config_last_reload_success == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs with an old configuration"
          description: "The newest file has a mistake; jetway check shows it."
      - alert: JetwayConfigChangeWaiting
        expr: jetway_config_change_waiting == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not applied a large change of its configuration"
          description: "The file may be half-written. jetway status shows what would change; jetway reload applies it."
      - alert: JetwayCertificateNotIssued
        expr: sum by (instance, state) (jetway_certificates{state=~"missing|overdue|expired|revoked"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} certificates are {{ $labels.state }}"
          description: "jetway certificates shows the hosts and the last error."
      - alert: JetwayServerErrors
        expr: |
          sum by (instance, service, domain) (rate(jetway_requests_total{code_class="5xx"}[5m]))
            / sum by (instance, service, domain) (rate(jetway_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the responses of {{ $labels.domain }} have status 5xx"
          description: "reason and member in the access log show what fails."
      - alert: JetwayNoMember
        # Longer than the range: the first requests after a restart must not raise it. The last part is for a sub-domain.
        # It also holds if some member is down and the application responds only with 5xx.
        expr: |
          sum by (instance) (rate(jetway_requests_refused_total{reason=~"no_member|no_port"}[2m])) > 0
            or sum by (instance) (rate(jetway_requests_total{code_class="5xx"}[2m])
              and on (instance, domain) max by (instance, domain) (jetway_member_up) == 0) > 0
            or sum by (instance) (rate(jetway_requests_total{code_class="5xx"}[2m])
              and on (instance, domain) min by (instance, domain) (jetway_member_up) == 0
              unless on (instance, domain, sub_domain) rate(jetway_requests_total{code_class=~"[1-4]xx"}[2m]) > 0) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no member for some requests"
          description: "jetway services shows the domains without members. If there is none, the members respond only with 5xx."
      - alert: JetwayMemberDown
        expr: jetway_member_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.domain }} gets no requests"
          description: "jetway members shows its state and the reason."
      - alert: JetwayMemberSourceDown
        expr: jetway_member_source_up == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.source }} returns no list of members, so the last one stays in use"
          description: "jetway status has the reason."
      - alert: JetwaySlow
        expr: |
          histogram_quantile(0.99, sum by (instance, domain, le) (rate(jetway_request_duration_seconds_bucket[5m]))) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }}: one request in a hundred takes more than 5 s"
          description: "Compare jetway_request_duration_seconds with the t_response of the access log. Event streams and long polls count with their whole duration."
      - alert: JetwayDirectoryDown
        expr: jetway_directory_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach its tenant directory"
          description: "Known tenants work as before. New ones get status 503."
      - alert: JetwayConnectionsNearLimit
        expr: jetway_open_connections / jetway_connections_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its client connections"
          description: "Raise the descriptor limit, or loadbalancer.limits.connections."
      - alert: JetwayStrangers
        expr: |
          sum by (instance) (rate(jetway_admin_connections_refused_total[5m])) > 1
            or sum by (instance) (rate(jetway_gossip_connections_refused_total{reason="too_many"}[5m])) > 1
            or sum by (instance) (rate(jetway_peer_connections_refused_total{reason="too_many"}[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Unknown hosts use all connections to a port of {{ $labels.instance }}"
          description: "Close its admin, gossip and standby ports to other networks; see Strangers on other ports in docs/security.md."
      - alert: JetwayMemoryShort
        expr: rate(jetway_connections_shed_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} closes slow and idle clients because memory is short"
          description: "Give it more memory. If a few addresses cause this, set loadbalancer.limits.connections_per_source."
      - alert: JetwayCertificateEnds
        expr: jetway_tls_cert_not_after_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "Certificate {{ $labels.cert_file }} ends in {{ $value | humanizeDuration }}"
          description: "Replace the file; Jetway then uses the new one automatically."
      - alert: JetwayAccessLogLost
        expr: rate(jetway_access_log_dropped_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses lines of its access log"
          description: "The disk is full, or the reader of the pipe is too slow."
      - alert: JetwayScalingPaused
        expr: jetway_autoscale_alarm == 1
        labels: {severity: critical}
        annotations:
          summary: "Scaling of {{ $labels.domain }} is paused: Jetway starts no more members"
          description: "Starts failed five times in a row; jetway scale shows why. Solve the problem, then run jetway scale with --release."
      - alert: JetwayMembersLost
        expr: jetway_autoscale_members{state="lost"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domain }} has {{ $value }} members that get no requests but do not stop"
          description: "jetway scale shows them. The driver could not stop them, or other members are unavailable too."
      - alert: JetwayPanics
        # With omit_zero_counters, a series begins with the first panic.
        expr: |
          increase(jetway_panics_total[10m]) > 0 or increase(jetway_admin_panics_total[10m]) > 0 or increase(jetway_component_panics_total[10m]) > 0
            or (jetway_panics_total > 0 unless jetway_panics_total offset 10m
              or jetway_component_panics_total > 0 unless jetway_component_panics_total offset 10m
              or jetway_admin_panics_total > 0 unless jetway_admin_panics_total offset 10m)
              and on (job, instance) jetway_build_info offset 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} recovered from a panic"
          description: "The stack is in the log. Please report it."
      - alert: JetwayAdminGuessed
        expr: rate(jetway_admin_requests_total{outcome="unauthorized"}[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Someone is guessing tokens for the admin API of {{ $labels.instance }}"
          description: "The log has the addresses."
      # These two compare all load balancers of a job: each installation needs its own.
      - alert: JetwayAddressHeldTwice
        expr: sum by (job) (jetway_standby_active) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} load balancers of {{ $labels.job }} have the virtual address"
          description: "Clients reach any of them. Check keepalived, and the network between the hosts; jetway status shows which ones have it."
      - alert: JetwayAddressNotHeld
        expr: max by (job) ({__name__=~"jetway_standby_active|jetway_peer_active"}) == 0 and on (job) jetway_standby_active
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No load balancer of {{ $labels.job }} has the virtual address"
          description: "Clients cannot connect. Check keepalived on all hosts; jetway health shows whether Jetway is ready."
      - alert: JetwayPeerGone
        expr: jetway_peer_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not connected to its peer {{ $labels.peer }}"
          description: "They do not share new sessions, so a failover loses some."
      - alert: JetwayStandbyCold
        expr: jetway_standby_warm == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no full copy of its peers' state"
          description: "It takes the virtual address only if no other load balancer can. jetway peers shows what is missing."
      - alert: JetwayConfigsDiffer
        expr: jetway_peer_same_config == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and its peer {{ $labels.peer }} have different configurations"
          description: "jetway apply -c FILE loads one file on all of them."
      - alert: JetwaySessionsLost
        expr: increase(jetway_sessions_ended_total{reason="evicted"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no room for all learned sessions"
          description: "Raise loadbalancer.limits.sessions, or look for a tenant with many requests (jetway tenants top)."
      - alert: JetwayTenantSuffers
        expr: max by (job, tenant, cause) (jetway_tenant_suffering) == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Tenant {{ $labels.tenant }} suffers ({{ $labels.cause }}), while the others are well"
          description: "jetway tenants show {{ $labels.tenant }} has its last hour."
      - alert: JetwaySomeTenantSuffers
        # If Prometheus has no token, it does not get the names of tenants.
        expr: max by (job) (jetway_tenants_suffering) > 0 unless on (job) jetway_tenant_suffering
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Tenants of {{ $labels.job }} suffer, while the others are well"
          description: "jetway status names them."
      - alert: JetwayTenantOverQuota
        expr: sum by (job) (rate(jetway_requests_refused_total{reason="over_quota"}[5m])) > 0
        labels: {severity: info}
        annotations:
          summary: "A tenant of {{ $labels.job }} has used up its quota"
          description: "jetway_tenant_refused_total and the access log name it."
      - alert: JetwayWebhookFails
        # The second part is for a receiver that refuses only some events.
        expr: |
          jetway_webhook_up == 0
            or min_over_time(jetway_webhook_waiting[1h]) > 0 and ignoring (result) increase(jetway_webhook_attempts_total{result="failed"}[20m]) > 0
            or increase(jetway_webhook_dropped_total[1h]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Webhook {{ $labels.receiver }} does not take its events"
          description: "jetway status at the leader has the reason. Jetway drops events after 3 days."
      - alert: JetwayDatabaseFailing
        expr: jetway_database_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the database of its store"
          description: "jetway status has the reason. Until it works again, only the load balancers have new orders and usage."
      - alert: JetwayUsageNotWritten
        expr: jetway_usage_write_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its usage records"
          description: "Is the disk of state_dir full? Jetway keeps the usage in memory, so do not stop it before this works again."
