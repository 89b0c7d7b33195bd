//go:build tools

// Compose for tests of deploy/compose, which no registry gives here as an image or a package: scripts/lib/prepare builds
// it. This file is never compiled; it says which program go.mod is about.
package tools

import _ "github.com/docker/compose/v2/cmd"
