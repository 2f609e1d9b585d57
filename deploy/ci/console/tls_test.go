//go:build e2e

package console

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// importCertificate does what a reader does with the page's advice, in the directory $HOME.
const importCertificate = `set -e
cd "$HOME"
openssl pkcs12 -export -in "$GULM_TLS_CERT" -inkey "$GULM_TLS_KEY" -out own.p12 -passout pass:
mkdir -p .pki/nssdb profile/Default
certutil -d sql:.pki/nssdb -N --empty-password
certutil -d sql:.pki/nssdb -A -n cluster -t C,, -i "$GULM_TLS_CA"
pk12util -d sql:.pki/nssdb -i own.p12 -W ''`

// chooseCertificate stands for the reader's click in the browser's list of certificates.
const chooseCertificate = `{"profile": {"content_settings": {"exceptions": {"auto_select_certificate": {"*,*": {"setting": {"filters": [{}]}}}}}}}`

func TestConsole_OnANetworkAddressWithTLS(t *testing.T) {
	c, home := startCluster(t, patient), t.TempDir()
	for _, program := range []string{"openssl", "certutil", "pk12util"} {
		proctest.Need(t, program)
	}
	c.job("n1", "--lock backup")
	c.run("export HOME=" + home + "\n" + importCertificate)
	c.must(os.WriteFile(filepath.Join(home, "profile", "Default", "Preferences"), []byte(chooseCertificate), 0o600))
	b := openBrowserAt(t, home)
	_, standbys := c.roles(b)

	port := proctest.FreePorts(t, "0.0.0.0", 1)[0]
	c.kill(standbys[0])
	server := c.restart(standbys[0], "--http-listen", fmt.Sprint("0.0.0.0:", port))
	proctest.Eventually(t, func() string {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			return err.Error()
		}
		_ = conn.Close()
		return ""
	})
	b.visit(fmt.Sprintf("https://%s:%d/", serverName, port))
	b.isWell()
	b.click("#jobs a", "backup")
	b.says("#detail", "n1 runs", "Copy")

	c.must(server.Process.Kill())
	b.says("#detail", "The state is unknown", "No current answer")
	b.isUnknown(standbys[0] + " does not answer")
}
