# promtool test rules test/operate/testdata/alerts.yml
rule_files: [../../../contrib/jetway-alerts.yml]
evaluation_interval: 15s
tests:
  - name: the first requests after a restart find no member
    interval: 15s
    input_series:
      - series: jetway_requests_refused_total{instance="lb1", reason="no_member"}
        values: 7x8 5x40
    alert_rule_test:
      - {eval_time: 3m, alertname: JetwayNoMember}
      - {eval_time: 5m, alertname: JetwayNoMember}
      - {eval_time: 7m, alertname: JetwayNoMember}

  - name: a domain has no member
    interval: 15s
    input_series:
      - series: jetway_requests_refused_total{instance="lb1", reason="no_member"}
        values: 0+1x40
    alert_rule_test:
      - eval_time: 5m
        alertname: JetwayNoMember
        exp_alerts:
          - exp_labels: {severity: critical, instance: lb1}
            exp_annotations:
              summary: lb1 has no member for some requests
              description: jetway services shows the domains without members. If there is none, the members respond only with 5xx.

  - name: a failover, then both hold the address, then neither
    interval: 15s
    input_series:
      - series: jetway_standby_active{job="jetway", instance="lb1"}
        values: 1x9 0x9 1x19 0x20
      - series: jetway_standby_active{job="jetway", instance="lb2"}
        values: 0x8 1x30 0x20
      - series: jetway_peer_active{job="jetway", instance="lb1", peer="lb2"}
        values: 0x8 1x30 0x20
    alert_rule_test:
      - {eval_time: 2m30s, alertname: JetwayAddressHeldTwice}
      - {eval_time: 4m, alertname: JetwayAddressHeldTwice}
      - {eval_time: 4m, alertname: JetwayAddressNotHeld}
      - eval_time: 8m
        alertname: JetwayAddressHeldTwice
        exp_alerts:
          - exp_labels: {severity: critical, job: jetway}
            exp_annotations:
              summary: 2 load balancers of jetway have the virtual address
              description: Clients reach any of them. Check keepalived, and the network between the hosts; jetway status shows which ones have it.
      - {eval_time: 8m, alertname: JetwayAddressNotHeld}
      - eval_time: 14m
        alertname: JetwayAddressNotHeld
        exp_alerts:
          - exp_labels: {severity: critical, job: jetway}
            exp_annotations:
              summary: No load balancer of jetway has the virtual address
              description: Clients cannot connect. Check keepalived on all hosts; jetway health shows whether Jetway is ready.
      - {eval_time: 14m, alertname: JetwayAddressHeldTwice}

  - name: only the standby can be scraped
    interval: 15s
    input_series:
      - series: jetway_standby_active{job="jetway", instance="lb2"}
        values: 0x40
      - series: jetway_peer_active{job="jetway", instance="lb2", peer="lb1"}
        values: 1x40
    alert_rule_test:
      - {eval_time: 5m, alertname: JetwayAddressNotHeld}

  - name: without keepalived nobody knows who is active
    interval: 15s
    input_series:
      - series: jetway_peer_active{job="jetway", instance="lb1", peer="lb2"}
        values: 0x40
    alert_rule_test:
      - {eval_time: 5m, alertname: JetwayAddressNotHeld}

  - name: a tenant that suffers is one alert, with its name if Prometheus may see it
    interval: 15s
    input_series:
      - series: jetway_tenant_suffering{job="jetway", instance="lb1", tenant="acme.com", cause="slow"}
        values: 1x40
      - series: jetway_tenants_suffering{job="jetway", instance="lb1"}
        values: 1x40
      - series: jetway_tenants_suffering{job="public", instance="lb9"}
        values: 1x40
    alert_rule_test:
      - eval_time: 5m
        alertname: JetwayTenantSuffers
        exp_alerts:
          - exp_labels: {severity: warning, job: jetway, tenant: acme.com, cause: slow}
            exp_annotations:
              summary: Tenant acme.com suffers (slow), while the others are well
              description: jetway tenants show acme.com has its last hour.
      - eval_time: 5m
        alertname: JetwaySomeTenantSuffers
        exp_alerts:
          - exp_labels: {severity: warning, job: public}
            exp_annotations:
              summary: Tenants of public suffer, while the others are well
              description: jetway status names them.

  - name: all members are down; at lb2 nobody needs them
    input_series:
      - {series: 'jetway_member_up{instance="lb1", domain="a", member="m"}', values: 0x10}
      - {series: 'jetway_member_up{instance="lb2", domain="a", member="m"}', values: 0x10}
      - {series: 'jetway_requests_total{instance="lb1", domain="a", code_class="5xx"}', values: 0+9x40}
    interval: 30s
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JetwayNoMember", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="lb1"}', value: 1}]

  - name: a sub-domain is down; at lb2 only one of its members is
    input_series:
      - {series: 'jetway_member_up{instance="lb1", domain="a", member="w"}', values: 0x10}
      - {series: 'jetway_member_up{instance="lb1", domain="a", member="m"}', values: 1x10}
      - {series: 'jetway_requests_total{instance="lb1", domain="a", sub_domain="worker", code_class="5xx"}', values: 0+9x40}
      - {series: 'jetway_requests_total{instance="lb1", domain="a", sub_domain="mgt", code_class="2xx"}', values: 0+9x40}
      - {series: 'jetway_member_up{instance="lb2", domain="a", member="w"}', values: 0x10}
      - {series: 'jetway_member_up{instance="lb2", domain="a", member="x"}', values: 1x10}
      - {series: 'jetway_requests_total{instance="lb2", domain="a", sub_domain="worker", code_class="5xx"}', values: 0+1x40}
      - {series: 'jetway_requests_total{instance="lb2", domain="a", sub_domain="worker", code_class="2xx"}', values: 0+9x40}
    interval: 30s
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JetwayNoMember", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="lb1"}', value: 1}]

  - name: a webhook refuses one event again and again; another one has failed once
    interval: 1m
    input_series:
      - {series: 'jetway_webhook_waiting{receiver="a"}', values: 0 1x90}
      - {series: 'jetway_webhook_attempts_total{receiver="a", result="failed"}', values: 0+0.1x91}
      - {series: 'jetway_webhook_waiting{receiver="b"}', values: 0x60 1 0x30}
      - {series: 'jetway_webhook_attempts_total{receiver="b", result="failed"}', values: 0x60 1x31}
    promql_expr_test:
      - expr: count by (receiver) (ALERTS{alertname="JetwayWebhookFails", alertstate="firing"})
        eval_time: 79m
        exp_samples: [{labels: '{receiver="a"}', value: 1}]

  - name: one of two installations is down, and so is another program
    interval: 1m
    input_series:
      - {series: 'jetway_build_info{job="eu"}', values: 1 stale}
      - {series: 'jetway_build_info{job="us"}', values: 1x10}
      - {series: 'up{job="eu"}', values: 1 0x9}
      - {series: 'up{job="us"}', values: 1x10}
      - {series: 'up{job="other"}', values: 0x10}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="JetwayDown", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{job="eu"}', value: 1}]

  - name: panics with omit_zero_counters
    interval: 1m
    input_series:
      - {series: 'jetway_build_info{instance="first"}', values: 1x20}
      - {series: 'jetway_panics_total{instance="first"}', values: _x15 1x5}
      - {series: 'jetway_admin_panics_total{instance="more"}', values: 1+1x20}
      - {series: 'jetway_panics_total{instance="newly scraped"}', values: _x15 1x5}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="JetwayPanics"})
        eval_time: 18m
        exp_samples: [{labels: '{instance="first"}', value: 1}, {labels: '{instance="more"}', value: 1}]
