// A client of ../request-ids.long.test.ts. clients.ts describes its arguments, input and output.
package main

import (
	"bufio"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
)

var (
	user, password, mode, urls = os.Args[1], os.Args[2], os.Args[3], os.Args[4:]
	client                     = newClient()
	turn                       = 0
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newClient() *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile("certs/ca.crt")))
	own := must(tls.LoadX509KeyPair("certs/client.crt", "certs/client.key"))
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}}
	return &http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{TLSClientConfig: config}}
}

// write returns the first status below 500.
func write(method, path, body string, header http.Header) int {
	if mode == "with-ids" {
		id := make([]byte, 16)
		must(rand.Read(id))
		path += fmt.Sprintf("?requestId=%x", id)
	}
	for {
		turn++
		request := must(http.NewRequest(method, urls[turn%len(urls)]+path, strings.NewReader(body)))
		request.Header = header.Clone()
		request.SetBasicAuth(user, password)
		if response, err := client.Do(request); err == nil {
			_, err = io.ReadAll(response.Body)
			response.Body.Close()
			if err == nil && response.StatusCode < 500 {
				return response.StatusCode
			}
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func main() {
	increment := fmt.Sprintf(`{"operations": [{"op": "sumup", "key": "count:%s"}]}`, user)
	for jobs := bufio.NewScanner(os.Stdin); jobs.Scan(); {
		counted := write("POST", "/transactions", increment, http.Header{})
		claimed := write("PUT", "/items/"+jobs.Text(), user, http.Header{"If-None-Match": {"*"}})
		fmt.Println(counted, claimed)
	}
}
