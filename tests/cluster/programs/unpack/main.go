// Copies programs out of a conda package into the current directory: unpack PACKAGE bin/PROGRAM...
//
// A package is a zip archive that contains a tar archive, compressed with zstd. Many machines have neither unzip nor
// zstd, and to install them takes root. Go is needed anyway.
package main

import (
	"archive/tar"
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/klauspost/compress/zstd"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: unpack PACKAGE bin/PROGRAM...")
		os.Exit(2)
	}
	if err := unpack(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", os.Args[1], err)
		os.Exit(1)
	}
}

func unpack(file string, missing []string) error {
	outer, err := zip.OpenReader(file)
	if err != nil {
		return err
	}
	defer outer.Close()
	names, err := fs.Glob(outer, "pkg-*.tar.zst")
	if err != nil || len(names) != 1 {
		return errors.New("this is no conda package")
	}
	compressed, err := outer.Open(names[0])
	if err != nil {
		return err
	}
	defer compressed.Close()
	plain, err := zstd.NewReader(compressed)
	if err != nil {
		return err
	}
	defer plain.Close()
	for inner := tar.NewReader(plain); len(missing) > 0; {
		header, err := inner.Next()
		if err != nil {
			return fmt.Errorf("%v not found: %w", missing, err)
		}
		if at := slices.Index(missing, header.Name); at >= 0 && header.Typeflag == tar.TypeReg {
			if err := write(path.Base(header.Name), inner); err != nil {
				return err
			}
			missing = slices.Delete(missing, at, at+1)
		}
	}
	return nil
}

func write(name string, content io.Reader) error {
	program, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(program, content)
	return errors.Join(err, program.Close())
}
