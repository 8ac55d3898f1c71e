// Turns responses of the admin API into what the page shows: rates, states and problems. It needs no browser.

import {issues} from './issues.js';
import {changes} from './events.js';
import {byName, toneOf, worse} from './states.js';
import {troubleIssues} from './trouble.js';

const HISTORY = 300; // seconds
const EVENTS = 500;
const PEERS_SPAN = 1900; // ms; peers send their counters once a second, so these stand still between some frames

export class Model {
  #speed = new Map(); // smoothed rates
  #counters = new Map(); // tenants: the last values of each counter
  #last; // time of the last frame
  #history = [];
  #events = [];
  #scaling = new Map(); // sizes of elastic domains over time

  // next takes a frame of source.js and returns the view.
  next(frame) {
    const {overview = {}, traffic, tenants = {}, autoscale = {}} = frame;
    const time = Math.max(Date.parse(traffic?.time) || frame.at, ...frame.events.slice(-1).map(e => Date.parse(e.time) || 0));
    const seconds = this.#last ? (frame.at - this.#last) / 1000 : 0;
    this.#last = frame.at;
    this.#events = [...this.#events, ...frame.events].slice(-EVENTS);
    this.#remember(traffic, time);

    const members = this.#members(frame.members, seconds);
    const busiest = this.#tenants(tenants, seconds);
    const clusters = this.#clusters(frame, members, busiest, seconds);
    const balancers = this.#balancers(frame, clusters);
    this.#measureScaling(autoscale, time);

    const view = {
      time,
      own: overview,
      who: frame.who,
      health: frame.health,
      clusters,
      balancers,
      members,
      tenants: busiest,
      directory: tenants,
      troubles: frame.troubles ?? {unserved: 0, count: 0, cannot_work: 0, tenants: []},
      orders: frame.orders?.tenants ?? [],
      autoscale,
      releases: frame.releases?.releases ?? [],
      scaling: this.#scaling,
      history: this.#history,
      total: this.#total(traffic, seconds),
    };
    view.refused = Math.max(
      view.total.limited,
      sum(busiest, t => t.refused),
    );
    view.up = members.filter(m => m.tone === 'good').length;
    view.changes = changes(this.#events, view);
    const known = issues(view);
    view.issues = [...known, ...troubleIssues(view, known)].sort((a, b) => worse(a.tone, b.tone)); // a cause comes before its effect
    return view;
  }

  // smooth makes a rate calm enough to read. The first value counts at once, and the end of something soon.
  #smooth(key, value, seconds) {
    const old = this.#speed.get(key);
    let now = old === undefined ? value : old + (value - old) * (1 - Math.exp(-seconds * (value ? 1.5 : 5)));
    if (now < 0.05) now = 0;
    this.#speed.set(key, now);
    return now;
  }

  // perSecond is the growth of a counter in the last span ms, smoothed. A new counter need not wait for so long.
  #perSecond(key, value, seconds, span) {
    const past = this.#counters.get(key) ?? [];
    const at = this.#last;
    const i = Math.max(0, past.findLastIndex(old => at - old.at >= span));
    this.#counters.set(key, [...past.slice(i), {at, value}]);
    return past.length ? this.#smooth(key, (1000 * Math.max(0, value - past[i].value)) / Math.max(at - past[i].at, span / 2), seconds) : 0;
  }

  #total(traffic, seconds) {
    const {requests = 0, failed = 0, limited = 0, p99_seconds: p99 = 0} = traffic?.total ?? {};
    return {
      requests: this.#smooth('total', requests - limited, seconds),
      failed: this.#smooth('failed', failed, seconds),
      limited: this.#smooth('limited', limited, seconds),
      p99,
    };
  }

  #remember(traffic, time) {
    const past = traffic?.history;
    if (past) {
      const newest = Date.parse(traffic.time);
      this.#history = past.requests.map((n, i) => ({
        time: newest - (past.requests.length - 1 - i) * 1000,
        requests: n,
        failed: past.failed[i],
        limited: past.limited[i],
      }));
    } else if (traffic && time > (this.#history.at(-1)?.time ?? 0) + 500) this.#history.push({time, ...traffic.total});
    while (this.#history.length > HISTORY) this.#history.shift();
  }

  #members(table, seconds) {
    if (!table) return [];
    const column = Object.fromEntries(table.columns.map((name, i) => [name, i]));
    const many = table.rows.length > 1000; // their bars need no smooth numbers
    const zones = table.rows.some(row => row[column.zone] !== table.rows[0][column.zone]); // several
    return table.rows.map(row => {
      const key = row[column.domain] + '/' + row[column.id];
      const requests = row[column.requests];
      const state = row[column.state];
      return {
        key,
        domain: row[column.domain],
        id: row[column.id],
        subDomains: row[column.sub_domains].split(','),
        state,
        tone: toneOf(state),
        reason: row[column.reason].replace(/^check: /, ''),
        since: Date.parse(row[column.since]),
        address: row[column.address],
        drained: row[column.drained],
        requests: many ? requests : this.#smooth('member ' + key, requests, seconds),
        inFlight: row[column.in_flight],
        sessions: row[column.sessions],
        zone: zones ? row[column.zone] || 'no zone' : undefined,
      };
    });
  }

  #clusters({overview, traffic, autoscale}, members, tenants, seconds) {
    const lists = new Map();
    for (const m of members) {
      for (const s of m.subDomains) {
        const key = m.domain + '/' + s;
        if (!lists.has(key)) lists.set(key, []);
        lists.get(key).push(m);
      }
    }
    const rates = new Map((traffic?.clusters ?? []).map(c => [c.domain + '/' + c.sub_domain, c]));
    const sizes = new Map((autoscale?.domains ?? []).map(d => [d.domain + '/' + d.sub_domain, d]));
    const tenantNames = new Map(tenants.map(t => [t.id, t.name]));
    const all = overview?.clusters ?? [];
    return all
      .map(c => {
        const key = c.domain + '/' + c.sub_domain;
        const now = rates.get(key) ?? {requests: 0, failed: 0, limited: 0, by_load_balancer: []};
        const requests = this.#smooth('cluster ' + key, now.requests - now.limited, seconds);
        const passed = now.requests ? requests / now.requests : 0; // without those over a limit, and smoothed
        const list = lists.get(key) ?? [];
        const bad = list.filter(m => m.tone === 'bad');
        const size = sizes.get(key);
        const empty = !c.up && !(c.elastic && !bad.length); // an elastic domain may have no members
        const tone = list.length && empty && (bad.length || c.hosts.length) ? 'bad' : bad.length ? 'warn' : list.some(m => m.tone === 'busy') ? 'busy' : 'good';
        return {
          key,
          domain: c.domain,
          subDomain: c.sub_domain,
          service: c.service,
          services: [c.service, ...(c.other_services ?? [])],
          isSite: !c.hosts.length, // its members are the load balancers of another site
          hosts: c.hosts.length ? c.hosts : [c.domain],
          range: c.tenant_range,
          who: whom(c, all, tenantNames),
          up: c.up,
          count: c.members,
          inFlight: c.in_flight,
          retries: c.retries,
          elastic: c.elastic,
          sharing: c.sharing,
          capacity: c.member_capacity,
          size,
          list,
          bad,
          empty,
          tone,
          requests,
          failed: this.#smooth('failed ' + key, now.failed, seconds),
          p50: now.p50_seconds,
          p99: now.p99_seconds,
          by: new Map((traffic?.load_balancers ?? []).map((name, i) => [name, (now.by_load_balancer[i] ?? 0) * passed])),
        };
      })
      .sort(
        (a, b) =>
          byName(a.service, b.service) ||
          a.hosts[0].length - b.hosts[0].length ||
          byName(a.hosts[0], b.hosts[0]) ||
          (a.range === '*') - (b.range === '*') ||
          byName(a.domain, b.domain),
      );
  }

  #tenants(tenants, seconds) {
    return (tenants.top ?? [])
      .map(t => {
        const all = t.installation ?? t;
        const span = t.installation?.requests > t.requests ? PEERS_SPAN : 1;
        return {
          id: t.id,
          name: t.name,
          total: all.requests,
          inFlight: all.in_flight ?? 0,
          requests: this.#perSecond('tenant ' + t.name, all.requests, seconds, span),
          refused: this.#perSecond('refused ' + t.name, all.refused, seconds, span),
        };
      })
      .sort((a, b) => b.requests - a.requests || b.total - a.total);
  }

  // balancers returns this load balancer and its peers, by name.
  #balancers({overview = {}, peers}, clusters) {
    const through = name => sum(clusters, c => c.by.get(name) ?? 0);
    const own = overview.standby ?? {};
    const self = {
      name: overview.name ?? 'This load balancer',
      self: true,
      ok: !overview.state || overview.state === 'ready',
      state: overview.state,
      why: overview.reason,
      active: own.active,
      activeKnown: own.active_known,
      warm: own.warm ?? true,
      cold: own.cold_reason,
      leader: own.leader,
      zone: overview.zone,
      version: overview.build?.version,
      sameConfig: true,
    };
    const others = (peers?.peers ?? []).map(p => ({
      name: p.name,
      connected: p.connected,
      ok: p.connected && p.ready && !p.draining,
      state: !p.connected ? 'not connected' : p.draining ? 'stopping' : p.ready ? 'ready' : 'starting',
      active: p.active && p.connected,
      activeKnown: p.active_known,
      warm: p.warm,
      lag: p.receive_lag_seconds,
      leader: p.leader,
      version: p.version,
      sameConfig: p.same_config,
      admin: p.admin,
      address: p.address,
    }));
    return [self, ...others].map(b => ({...b, requests: through(b.name)})).sort((a, b) => byName(a.name, b.name));
  }

  #measureScaling(autoscale, time) {
    for (const d of autoscale.domains ?? []) {
      const key = d.domain + '/' + d.sub_domain;
      const sizes = this.#scaling.get(key) ?? [];
      if (time - (sizes.at(-1)?.time ?? 0) >= 900) sizes.push({time, ready: d.ready, desired: d.desired});
      this.#scaling.set(key, sizes.slice(-HISTORY));
    }
  }
}

const sum = (list, f) => list.reduce((all, x) => all + f(x), 0);

// whom says which tenants a cluster serves.
function whom(c, all, tenantNames) {
  if (!c.hosts.length) return 'passed on from here';
  const alone = !all.some(o => o !== c && o.hosts.some(host => c.hosts.includes(host)));
  if (c.tenant_range === '*') return alone ? 'all tenants' : 'all other tenants';
  if (c.listed) return c.listed + (c.tenant_range === 'none' ? '' : ', and by ID');
  if (c.tenant_range === 'none') return 'tenants that are placed here';
  const id = Number(c.tenant_range);
  return Number.isInteger(id) ? 'tenant ' + (tenantNames.get(id) ?? id) : 'tenants ' + c.tenant_range.replaceAll('-', '–');
}
