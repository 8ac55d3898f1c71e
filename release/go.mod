// The program that builds the files of a release, apart from the module so that
// what only it needs is no dependency of Jetway.
module jetway/release

go 1.27.0

require (
	github.com/google/rpmpack v0.7.1
	github.com/klauspost/compress v1.21.1
	golang.org/x/crypto/x509roots/fallback v0.0.0-20261222204925-9fdfd382df7f
)

require (
	github.com/cavaliergopher/cpio v1.0.1 // indirect
	github.com/klauspost/pgzip v1.3.1 // indirect
	github.com/ulikunitz/xz v0.5.18 // indirect
)
