package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Java's delivery.timeout.ms. An application fails when it has retried for this long.
const timeout = 2 * time.Minute

// A session sends the requests of one client after another, because starting a stock client for each id would take
// most of the run. It belongs to one goroutine.
type session struct {
	clientID    string
	connections map[string]net.Conn
	// The speed of the link, or 0 for no limit.
	bytesPerSecond int
}

func newSession(clientID string) *session {
	return &session{clientID: clientID, connections: map[string]net.Conn{}}
}

func (s *session) disconnect() {
	for _, connection := range s.connections {
		connection.Close()
	}
	clear(s.connections)
}

// Repeats an attempt as a stock client would, and ends the program if that client would give up.
func (s *session) retry(what string, attempt func() error) {
	deadline := time.Now().Add(timeout)
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := attempt()
		if err == nil {
			return
		}
		cause, isRetriable := "a lost connection", true
		if code, ok := errors.AsType[*kerr.Error](err); ok {
			cause, isRetriable = code.Message, code.Retriable || code == kerr.ConcurrentTransactions
		}
		if !isRetriable || time.Now().After(deadline) {
			fail("%s cannot %s: %v", s.clientID, what, err)
		}
		retries.add(what+" after "+cause, 1)
		time.Sleep(pause)
	}
}

func call[Response kmsg.Response](s *session, broker string, request kmsg.Request) (Response, error) {
	response := request.ResponseKind().(Response)
	frame, err := s.exchange(broker, kmsg.NewRequestFormatter(kmsg.FormatterClientID(s.clientID)).AppendRequest(nil, request, 0))
	if err != nil {
		s.disconnect()
		return response, err
	}
	header := 4
	if request.IsFlexible() {
		header++
	}
	check(response.ReadFrom(frame[header:]), fmt.Sprintf("decode %T", response))
	return response, nil
}

func (s *session) exchange(broker string, request []byte) (response []byte, err error) {
	connection := s.connections[broker]
	if connection == nil {
		dialer := net.Dialer{Timeout: timeout, KeepAlive: -1}
		if connection, err = dialer.Dial("tcp", broker); err != nil {
			return nil, err
		}
		s.connections[broker] = connection
	}
	connection.SetDeadline(time.Now().Add(timeout))
	if err := s.write(connection, request); err != nil {
		return nil, err
	}
	var size uint32
	if err := binary.Read(connection, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	response = make([]byte, size)
	_, err = io.ReadFull(connection, response)
	return response, err
}

func (s *session) write(connection net.Conn, request []byte) error {
	if s.bytesPerSecond == 0 {
		_, err := connection.Write(request)
		return err
	}
	// Otherwise the kernel would hold the whole request, and deliver it at once when the broker reads.
	connection.(*net.TCPConn).SetWriteBuffer(32 << 10)
	for chunk := range slices.Chunk(request, s.bytesPerSecond/5) {
		if _, err := connection.Write(chunk); err != nil {
			return err
		}
		time.Sleep(time.Second / 5)
	}
	return nil
}
