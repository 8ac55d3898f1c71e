package tenants

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// servers starts n members with so many workers each, and returns their ports. A request such as /t/t1/250ms
// keeps a worker for so long, and /t/t1/stream8000ms sends parts of its response meanwhile.
type servers func(t *testing.T, n, workers int) (ports []int)

func testMembers(t *testing.T, n, workers int) (ports []int) {
	for range n {
		ports = append(ports, startSleepers(t, workers).port)
	}
	return ports
}

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func awaitPages(t *testing.T, ports []int) []int {
	t.Helper()
	for _, port := range ports {
		harness.Eventually(t, "the member serves a page", func() bool {
			res, err := http.Get("http://" + harness.Loopback(port) + "/t/t1/1ms")
			return err == nil && res.Body.Close() == nil && res.StatusCode == 200
		})
	}
	return ports
}

// tomcats is one Tomcat with a connector for each member. Each has threads of its own.
func tomcats(t *testing.T, n, workers int) (ports []int) {
	harness.RequireTool(t, "java")
	dir, connectors := t.TempDir(), ""
	for i := range n {
		ports = append(ports, harness.FreePort(t))
		connectors += fmt.Sprintf(`<Connector address="127.0.0.1" port="%d" maxThreads="%d"/>`, ports[i], workers)
	}
	writeFiles(t, dir, map[string]string{
		"conf/server.xml": `<Server port="-1"><Service name="s">` + connectors +
			`<Engine name="e" defaultHost="localhost"><Host name="localhost" appBase="webapps"/></Engine></Service></Server>`,
		"conf/context.xml": `<Context><JarScanner scanClassPath="false" scanManifest="false"/></Context>`,
		"conf/web.xml": `<web-app xmlns="https://jakarta.ee/xml/ns/jakartaee" version="5.0">
  <servlet><servlet-name>jsp</servlet-name><servlet-class>org.apache.jasper.servlet.JspServlet</servlet-class></servlet>
  <servlet><servlet-name>page</servlet-name><jsp-file>/page.jsp</jsp-file></servlet>
  <servlet-mapping><servlet-name>page</servlet-name><url-pattern>/t/*</url-pattern></servlet-mapping>
</web-app>`,
		"webapps/ROOT/page.jsp": `<%@ page session="false" %><%
long left = Long.parseLong(request.getRequestURI().replaceAll(".*/(stream)?|ms", ""));
for (; request.getRequestURI().contains("stream") && left > 250; left -= 250) { out.print("x"); out.flush(); Thread.sleep(250); }
Thread.sleep(left); %>ok`,
		"logs/.keep": "", "temp/.keep": "",
	})
	harness.StartTool(t, "/usr/bin/env", "CATALINA_HOME=/usr/share/tomcat10", "CATALINA_BASE="+dir,
		"JAVA_OPTS=-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1", harness.RequireTool(t, "/usr/share/tomcat10/bin/catalina.sh"), "run")
	return awaitPages(t, ports)
}

// phpPools is PHP-FPM with a pool for each member, behind nginx.
func phpPools(t *testing.T, n, workers int) (ports []int) {
	programs, _ := filepath.Glob("/usr/sbin/php-fpm*")
	dir := t.TempDir()
	fpm, nginx := "[global]\ndaemonize = no\nerror_log = DIR/fpm.log\n", ""
	for i := range n {
		ports = append(ports, harness.FreePort(t))
		pool := harness.Loopback(harness.FreePort(t))
		fpm += fmt.Sprintf("[p%d]\nlisten = %s\npm = static\npm.max_children = %d\n", i, pool, workers)
		nginx += fmt.Sprintf("server { listen %s; location / { include /etc/nginx/fastcgi_params; fastcgi_param SCRIPT_FILENAME DIR/page.php; fastcgi_pass %s; } }\n",
			harness.Loopback(ports[i]), pool)
	}
	nginx = `daemon off; master_process off; pid DIR/nginx.pid; error_log stderr crit; events { worker_connections 4096; }
http { access_log off; client_body_temp_path DIR/a; proxy_temp_path DIR/b; fastcgi_temp_path DIR/c; uwsgi_temp_path DIR/d; scgi_temp_path DIR/e;
` + nginx + "}"
	writeFiles(t, dir, map[string]string{"fpm.conf": strings.ReplaceAll(fpm, "DIR", dir), "nginx.conf": strings.ReplaceAll(nginx, "DIR", dir),
		"page.php": `<?php $left = intval(str_replace("stream", "", basename($_SERVER["REQUEST_URI"]), $streams));
if ($streams) { header("X-Accel-Buffering: no"); while (ob_get_level()) ob_end_flush(); }
for (; $streams && $left > 250; $left -= 250) { echo "x"; flush(); usleep(250000); }
usleep(1000 * $left); echo "ok";`})
	harness.StartTool(t, harness.RequireTool(t, append(programs, "php-fpm")[0]), "-R", "-y", filepath.Join(dir, "fpm.conf"))
	harness.StartTool(t, harness.RequireTool(t, "nginx"), "-e", "stderr", "-c", filepath.Join(dir, "nginx.conf"))
	return awaitPages(t, ports)
}
