// Command errorsteps reports code that does not check an error directly after the call that returned it. make lint runs it.
package main

import "golang.org/x/tools/go/analysis/singlechecker"

func main() { singlechecker.Main(analyzer) }
