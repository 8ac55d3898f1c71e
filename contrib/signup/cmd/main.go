// Cmd runs the sample application of package signup. Jetway needs tenants in the store, a plan "trial" with a quota, and a
// webhook to http://127.0.0.1:8000/hooks:
//
//	JETWAY_TOKEN=$(jetway tokens create signup --scope tenants) WEBHOOK_SECRET=$(cat webhook.secret) go run ./contrib/signup/cmd
package main

import (
	"flag"
	"log"
	"net/http"
	"os"

	"jetway/contrib/signup"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8000", "address of the application")
	api := flag.String("api", "http://127.0.0.1:9280", "address of Jetway's admin API")
	flag.Parse()
	app := &signup.App{API: *api, Token: os.Getenv("JETWAY_TOKEN"), Secret: os.Getenv("WEBHOOK_SECRET"), Log: func(line string) { log.Print(line) }}
	if app.Token == "" || app.Secret == "" {
		log.Fatal("set JETWAY_TOKEN and WEBHOOK_SECRET")
	}
	log.Printf("open http://%s/", *listen)
	log.Fatal(http.ListenAndServe(*listen, app.Handler()))
}
