// Package text keeps the texts in messages valid UTF-8: protobuf refuses to send any other, and
// names of programs, files and lockspaces, and what people and agents write, can have any bytes.
//
// # Escaping
//
// This part keeps the text of users, applications and fence agents from being anything but text: in terminals, logs, the
// console, alerts and printed shell commands. It needs only the standard library, so that every layer can use it.
package text
