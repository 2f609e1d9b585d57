package host

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/proto/names"
)

const (
	// uuidFile is readable by root only. A service without that right gets a copy from systemd,
	// as the credential uuidCredential.
	uuidFile       = "sys/class/dmi/id/product_uuid"
	uuidCredential = "product_uuid"
	adapterFolder  = "sys/class/net"
	// maxAdapters bounds the description of a machine with many network adapters.
	maxAdapters = 32
	// maxRepeats is how often a byte may occur in a UUID that is no placeholder.
	maxRepeats = 5
)

// countedUUIDs are placeholders that boards are shipped with, in both byte orders.
var countedUUIDs = []string{
	"000102030405060708090a0b0c0d0e0f", "030201000504070608090a0b0c0d0e0f",
	"0123456789abcdef0123456789abcdef", "67452301ab89efcd0123456789abcdef",
	"123456781234567890abcddeefaabbcc", "785634123412785690abcddeefaabbcc",
	"112233445566778899aabbccddeeff00", "443322116655887799aabbccddeeff00",
}

// virtualAddresses are the ranges from which hypervisors and redundant routers choose
// addresses. Copies of a virtual machine often share one.
var virtualAddresses = []string{
	"00:00:5e", "00:05:69", "00:0c:29", "00:0f:4b", "00:15:5d", "00:16:3e", "00:1a:4a", "00:1c:14", "00:1c:42", "00:50:56", "08:00:27",
	"50:6b:8d", "58:9c:fc", "bc:24:11",
}

// Hardware describes the hardware of this machine: parts of the form KIND=HASH, separated by
// spaces. "uuid" is that of the firmware (DMI), and there is a "mac" for each permanent,
// globally unique address of a network adapter. Placeholders, and what this process may not
// read, are left out, so the description may be empty. It also has the machine's kind; see names.IsPhysical.
func Hardware() string {
	if a := remembered.Load(); a != nil {
		return a.hardware
	}
	return hardware("/", os.Getenv("CREDENTIALS_DIRECTORY"))
}

// NamedHardware describes a simulated machine that its configuration tells apart from others by a name.
// It has nothing in common with what Hardware returns, and is physical unless the name begins with SimulatedVM.
func NamedHardware(name string) string { return named(name, !strings.HasPrefix(name, SimulatedVM)) }

// DescribeHardware returns the hardware of a process that may have a name for its machine. A name does not change the kind of a real machine.
func DescribeHardware(name string, simulated bool) string {
	switch {
	case name == "":
		return Hardware()
	case simulated:
		return NamedHardware(name)
	}
	return named(name, IsPhysical())
}

func named(name string, physical bool) string {
	if physical {
		return hashedPart("name", name) + " " + names.PhysicalMachine
	}
	return hashedPart("name", name)
}

// hardware describes the machine below a root folder; credentials is the folder of those that
// systemd has passed to the service, "" for none.
func hardware(root, credentials string) string {
	var parts []string
	text, err := os.ReadFile(filepath.Join(root, uuidFile))
	if err != nil && credentials != "" {
		text, _ = ReadFile(filepath.Join(credentials, uuidCredential), MaxLine)
	}
	if id := normalUUID(string(text)); id != "" {
		parts = append(parts, hashedPart("uuid", id))
	}

	adapters, _ := filepath.Glob(filepath.Join(root, adapterFolder, "*"))
	var addresses []string
	for _, adapter := range adapters {
		if address := permanentAddress(adapter); address != "" {
			addresses = append(addresses, hashedPart("mac", address))
		}
	}
	slices.Sort(addresses)
	addresses = slices.Compact(addresses)
	if len(addresses) > 0 && mayBeGuest(root) {
		parts = append(parts, names.VirtualMachine)
	}
	return strings.Join(append(parts, addresses[:min(len(addresses), maxAdapters)]...), " ")
}

// hashedPart hides the value: descriptions are sent and stored.
func hashedPart(kind, value string) string {
	sum := sha256.Sum256([]byte(kind + "=" + value))
	return kind + "=" + hex.EncodeToString(sum[:8])
}

// normalUUID returns a UUID as 32 lower-case digits, or "" for a placeholder.
func normalUUID(text string) string {
	id := strings.ToLower(strings.ReplaceAll(strings.TrimSpace(text), "-", ""))
	value, err := hex.DecodeString(id)
	if err != nil || len(value) != 16 || slices.Contains(countedUUIDs, id) {
		return ""
	}

	// All zeros or ones, and defaults such as 03000200-0400-0500-0006-000700080009.
	count := map[byte]int{}
	for _, b := range value {
		if count[b]++; count[b] > maxRepeats {
			return ""
		}
	}
	return id
}

// permanentAddress returns the address that a network adapter was made with, or "" for a
// virtual interface, for an adapter on USB, which may move to another machine, and for an
// address that is not globally unique. The folder is that of the interface in sysfs.
func permanentAddress(adapter string) string {
	bus, err := os.Readlink(filepath.Join(adapter, "device/subsystem"))
	if err != nil || filepath.Base(bus) == "usb" {
		return ""
	}

	// The members of a bond share one address and remember their own.
	file := filepath.Join(adapter, "address")
	if own, _ := filepath.Glob(filepath.Join(adapter, "bonding_*/perm_hwaddr")); len(own) > 0 {
		file = own[0]
	} else if assigned, _ := os.ReadFile(filepath.Join(adapter, "addr_assign_type")); strings.TrimSpace(string(assigned)) != "0" {
		return ""
	}

	text, _ := os.ReadFile(file) // an empty text is no address
	address, err := net.ParseMAC(strings.TrimSpace(string(text)))
	if err != nil || len(address) != 6 {
		return ""
	}
	const group, local = 1, 2 // bits of the first byte
	normal := address.String()
	isVirtual := slices.ContainsFunc(virtualAddresses, func(prefix string) bool { return strings.HasPrefix(normal, prefix) })
	if address[0]&(group|local) != 0 || normal == "00:00:00:00:00:00" || isVirtual {
		return ""
	}
	return normal
}
