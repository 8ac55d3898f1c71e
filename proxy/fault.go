package proxy

import "jetway/proxy/http1"

// fault is the reason why Jetway does not serve a request, or cuts it off. The
// zero value means no fault. The first ones are the errors of package http1.
type fault uint8

const (
	noFault fault = 0

	badChunk         = fault(http1.BadChunk)
	badUpgrade       = fault(http1.BadUpgrade)
	methodNotAllowed = fault(http1.MethodNotAllowed)
)

const (
	badPath fault = fault(http1.ErrorCount) + iota
	ambiguousTenant
	bodyTooLarge
	headerTimeout
	bodyTimeout
	unknownHost // after the faults before it, Jetway closes the client connection
	unknownTenant
	noDomainForTenant
	noMember
	noPortForListener
	overloaded
	connectFailed
	connectTimeout
	memberDisconnected
	invalidResponse
	responseTimeout
	clientGone
	internalError
	misdirected
	tooManyUpgrades
	inactiveTenant
	directoryUnavailable
	tenantLimitReached
	redirected
	tooManyUploads
	certificateChallenge
	overShare
	overQuota
	siteCheck
	siteRefused
	drainTimeout
	inMaintenance
	invalidBackend
	unknownDomain
	unknownPlan
	wrongSite
	tenantSuspended
	tenantReadOnly
	tenantInMaintenance
	tenantPaused
	clientBlocked
	addressNotAllowed
	unreadableSettings
	httpsRequired
	accessEnded
	streamMoved
	forAdmin        // only explain shows it
	responseChanged // no request gets it, but its code is a promised name
	faultCount      // number of faults

	filterReplied // no fault of its own: request.reply says what it is
)

// faultInfo describes a fault.
type faultInfo struct {
	status int    // status code of the response
	code   string // reason code for response bodies, logs and metrics
	text   string // message for people
	traits
}

// traits are what is special about a fault.
type traits struct {
	retryAfter  int  // seconds, if its status is 429 or 503; any other 503 has 1
	byOperator  bool // it is no failure, because an operator has ordered it
	foreignText bool // its message can be from outside of this table, so it must be escaped
}

func (f fault) info() (i faultInfo) {
	if f == filterReplied {
		return i
	}
	if f < badPath {
		i.status, i.code, i.text = http1.Error(f).Describe()
		return i
	}
	return [faultCount]faultInfo{
		badPath:              {400, "bad_path", "The request path is ambiguous: it contains dot segments, encoded slashes or backslashes, or invalid escapes. Or members could take the request for one of another rule, as with a repeated header.", traits{}},
		ambiguousTenant:      {400, "ambiguous_tenant", "The request names its tenant more than once, or in a way that not all servers understand.", traits{}},
		bodyTooLarge:         {413, "body_too_large", "The body is too large.", traits{}},
		headerTimeout:        {408, "header_timeout", "The request headers arrived too slowly.", traits{}},
		bodyTimeout:          {408, "body_timeout", "The request body arrived too slowly.", traits{}},
		unknownHost:          {404, "no_host", "No service has this host name and path.", traits{}},
		unknownTenant:        {403, "unknown_tenant", "This tenant is unknown.", traits{}},
		noDomainForTenant:    {404, "no_domain", "No domain serves this tenant.", traits{}},
		noMember:             {503, "no_member", "No server is available now. Try again in a moment.", traits{}},
		noPortForListener:    {503, "no_port", "No server accepts requests on this port.", traits{}},
		overloaded:           {503, "overloaded", "There are too many requests now. Try again in a moment.", traits{}},
		connectFailed:        {502, "connect_failed", "Cannot connect to the server.", traits{}},
		connectTimeout:       {504, "connect_timeout", "The connection to the server timed out.", traits{}},
		memberDisconnected:   {502, "member_disconnected", "The server closed the connection too early.", traits{}},
		invalidResponse:      {502, "invalid_response", "The server sent an invalid response.", traits{}},
		responseTimeout:      {504, "response_timeout", "The server did not respond in time.", traits{}},
		clientGone:           {499, "client_gone", "The client closed the connection.", traits{}},
		internalError:        {500, "internal_error", "The load balancer had an internal error.", traits{}},
		misdirected:          {421, "misdirected", "The TLS connection is for another host name. Open a new connection for this one.", traits{}},
		tooManyUpgrades:      {503, "upgrade_limit", "There are too many WebSocket connections. Try again in a moment.", traits{}},
		inactiveTenant:       {403, "inactive_tenant", "This tenant is disabled.", traits{}},
		directoryUnavailable: {503, "directory_unavailable", "The tenant directory is unavailable. Try again in a moment.", traits{}},
		tenantLimitReached:   {429, "limited", "Too many requests. Try again later.", traits{}},
		redirected:           {308, "redirect_https", "This site uses HTTPS.", traits{}},
		overShare:            {429, "over_share", "The servers are busy, and this tenant already uses more than its share. Try again in a moment.", traits{retryAfter: 1}},
		overQuota:            {429, "over_quota", "This tenant has used up its quota.", traits{}},
		tooManyUploads:       {503, "upload_limit", "Too many uploads from your address are unfinished. Try again in a moment.", traits{}},
		siteCheck:            {503, "site_check", "A load balancer of another site checks this one.", traits{}},
		siteRefused:          {503, "site_refused", "This site takes no requests of other sites now.", traits{}},
		drainTimeout:         {503, "drain_timeout", "The load balancer stopped before the request was complete.", traits{}},
		inMaintenance:        {503, "maintenance", "This service is closed for maintenance. Try again later.", traits{retryAfter: 60, byOperator: true, foreignText: true}},
		invalidBackend:       {500, "invalid_backend", "The route for this request names a backend that is not valid.", traits{}},
		unknownPlan:          {503, "unknown_plan", "The plan of this tenant is not set up. Try again later.", traits{}},
		unknownDomain:        {503, "unknown_domain", "The servers of this tenant are not set up. Try again later.", traits{}},
		wrongSite:            {503, "wrong_site", "No data centre that may serve this tenant is available. Try again in a moment.", traits{}},
		tenantSuspended:      {403, "tenant_suspended", "This account is suspended.", traits{retryAfter: 60, byOperator: true, foreignText: true}},
		tenantReadOnly:       {503, "tenant_read_only", "This account is read-only for now. Try again later.", traits{retryAfter: 60, byOperator: true, foreignText: true}},
		tenantInMaintenance:  {503, "tenant_maintenance", "This account is closed for maintenance. Try again later.", traits{retryAfter: 60, byOperator: true, foreignText: true}},
		tenantPaused:         {503, "tenant_paused", "This account is paused for a short time. Try again in a moment.", traits{retryAfter: 5, byOperator: true}},
		clientBlocked:        {403, "blocked", "Requests from your address are blocked for a while.", traits{byOperator: true}},
		addressNotAllowed:    {403, "address_not_allowed", "This account takes no requests from your address.", traits{byOperator: true}},
		unreadableSettings:   {503, "invalid_settings", "The settings of this account are invalid. Try again later.", traits{retryAfter: 60}},
		responseChanged:      {502, "response_changed", "The server sent another response than the one that the client has begun to get.", traits{}},
		httpsRequired:        {403, "https_required", "This host is only served over HTTPS.", traits{}},
		accessEnded:          {403, "access_ended", "Access has ended during this request.", traits{byOperator: true}},
		streamMoved:          {503, "stream_moved", "This stream has moved. Connect again.", traits{byOperator: true}},
		forAdmin:             {200, "admin_api", "This host is admin.host: the admin API responds, if the request has a token.", traits{}},
		certificateChallenge: {200, "certificate_challenge", "Jetway proves to the certificate authority that this host is yours.", traits{}},
	}[f]
}

func (f fault) status() int  { return f.info().status }
func (f fault) code() string { return f.info().code }

// ErrorReasons returns the reason codes of the errors that can have a page of the operator.
func ErrorReasons() (codes []string) {
	for f := noFault + 1; f < faultCount; f++ {
		if f.status() >= 400 && f != clientGone && f != siteCheck && f != siteRefused && f != drainTimeout &&
			f != responseChanged && f != httpsRequired && f != internalError && f != streamMoved {
			codes = append(codes, f.code())
		}
	}
	return codes
}

// closesClientConn reports whether Jetway closes the client connection after
// the response. It must if it is not certain where the next request begins.
func (f fault) closesClientConn() bool { return f < unknownHost || f == internalError }

// faultIf returns f if the condition holds.
func faultIf(condition bool, f fault) fault {
	if condition {
		return f
	}
	return noFault
}
