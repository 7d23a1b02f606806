package rpc

import (
	"context"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// SanitizeText replaces invalid UTF-8 and control characters in all string fields of a message.
// Responses contain text from guests, programs and configuration files. protobuf refuses to send a
// message with invalid UTF-8, so one guest could hide its whole host. Control characters would let
// a guest manipulate the user's terminal. Bytes fields are unchanged.
func SanitizeText(m proto.Message) { rewriteTexts(m.ProtoReflect(), isPlain, sanitizeText) }

// rewriteTexts replaces each string s in a message with rewrite(s), unless keep(s) is true.
func rewriteTexts(m protoreflect.Message, keep func(string) bool, rewrite func(string) string) {
	value := func(f protoreflect.FieldDescriptor, v protoreflect.Value) (fixed protoreflect.Value, changed bool) {
		switch f.Kind() {
		case protoreflect.StringKind:
			if s := v.String(); !keep(s) {
				return protoreflect.ValueOfString(rewrite(s)), true
			}
		case protoreflect.MessageKind, protoreflect.GroupKind:
			rewriteTexts(v.Message(), keep, rewrite) // modifies the message in place
		default:
		}
		return v, false
	}

	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap():
			all := v.Map()
			var bad []protoreflect.MapKey
			all.Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
				if fixed, changed := value(f.MapValue(), v); changed {
					all.Set(k, fixed)
				}
				if f.MapKey().Kind() == protoreflect.StringKind && !keep(k.String()) {
					bad = append(bad, k)
				}
				return true
			})
			for _, k := range bad {
				v := all.Get(k)
				all.Clear(k)
				all.Set(protoreflect.ValueOfString(rewrite(k.String())).MapKey(), v)
			}
		case f.IsList():
			list := v.List()
			for i := range list.Len() {
				if fixed, changed := value(f, list.Get(i)); changed {
					list.Set(i, fixed)
				}
			}
		default:
			if fixed, changed := value(f, v); changed {
				m.Set(f, fixed)
			}
		}
		return true
	})
}

// SanitizeReplies returns options that apply SanitizeText to a server's responses. Listen applies
// them itself; they are exported for other servers, such as driver plugins.
func SanitizeReplies() []grpc.ServerOption {
	unary := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		reply, err := next(ctx, req)
		if m, ok := reply.(proto.Message); ok && err == nil {
			SanitizeText(m)
		}
		return reply, err
	}
	stream := func(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		return next(srv, plainStream{ss})
	}
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(unary), grpc.ChainStreamInterceptor(stream)}
}

func isPlain(s string) bool { return utf8.ValidString(s) && strings.IndexFunc(s, isControl) < 0 }

// isControl reports whether r is a control character other than newline and tab.
func isControl(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }

// sanitizeText removes carriage returns, and replaces other control characters and invalid UTF-8 with
// U+FFFD.
func sanitizeText(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\r':
			return -1
		case isControl(r):
			return utf8.RuneError
		}
		return r
	}, strings.ToValidUTF8(s, string(utf8.RuneError)))
}

// plainStream sanitizes the messages that a server's stream sends.
type plainStream struct{ grpc.ServerStream }

func (s plainStream) SendMsg(m any) error {
	if m, ok := m.(proto.Message); ok {
		SanitizeText(m)
	}
	return s.ServerStream.SendMsg(m)
}
