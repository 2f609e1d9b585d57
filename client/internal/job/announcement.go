package job

import "encoding/binary"

const (
	// MaxValue is the longest value in bytes. It has room for a URL with the longest host name.
	MaxValue = 512
	// tokenLen bytes of the token and two of the value's length come before the value.
	tokenLen  = 8
	headerLen = tokenLen + 2
	// MaxAnnouncementLen is the length of the longest announcement.
	MaxAnnouncementLen = headerLen + MaxValue
)

// EncodeAnnouncement returns an announcement. value has at most MaxValue bytes.
func EncodeAnnouncement(token uint64, value string) []byte {
	data := binary.BigEndian.AppendUint64(nil, token)
	data = binary.BigEndian.AppendUint16(data, uint16(len(value)))
	return append(data, value...)
}

// DecodeAnnouncement reads the announcement with which data begins. It returns false if more data is needed.
func DecodeAnnouncement(data []byte) (token uint64, value string, complete bool) {
	if len(data) < headerLen {
		return 0, "", false
	}
	end := headerLen + int(binary.BigEndian.Uint16(data[tokenLen:]))
	if len(data) < end {
		return 0, "", false
	}
	return binary.BigEndian.Uint64(data), string(data[headerLen:end]), true
}
