package k3s

import (
	_ "embed"
	"strconv"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// A worker always logs in as the user node. A server with the setting agent-token accepts only that password for this user. Any
// other server accepts only the password of the server token.
const agentUser = "node"

// agentTokenPath is a server's file with the token for workers. By default it is a link to ServerToken.
const agentTokenPath = "/var/lib/rancher/k3s/server/agent-token"

// AgentTokenScript prints the token that a server requires from workers, or nothing if its k3s is too old for that file.
const AgentTokenScript = "[ ! -e " + agentTokenPath + " ] || cat " + agentTokenPath

// SavedAgentTokenScript is AgentTokenScript for the newest complete data in OldServerDir and its numbered predecessors. It
// prints nothing if that cluster had no agent token.
var SavedAgentTokenScript = sh.WithArgs(savedAgentTokenSh, OldServerDir)

//go:embed scripts/saved-agent-token.sh
var savedAgentTokenSh string

// Tokens are the join tokens of a cluster for servers and workers. If the cluster has no agent token, Agent is a server token.
// Agent is zero if it is unknown.
type Tokens struct{ Server, Agent Secret }

// TokenMessage is a message of the protocol that has both tokens.
type TokenMessage interface {
	GetToken() []byte
	GetAgentToken() []byte
}

// TokensIn returns the tokens in a message.
func TokensIn(m TokenMessage) Tokens {
	return Tokens{Server: NewSecret(string(m.GetToken())), Agent: NewSecret(string(m.GetAgentToken()))}
}

// DropPasswordsScript moves a server's file cred/passwd away. k3s does not start if that file differs from its copy in the
// datastore and is newer, and it writes a missing file again. The script stops k3s first, because each attempt to start
// can write an old token into the file.
var DropPasswordsScript = scriptEnv + FindUnits + dropPasswordsSh

//go:embed scripts/drop-passwords.sh
var dropPasswordsSh string

// AgentTokenConfigPath gives a server the agent token of its cluster. It sorts first, so that a file of the user wins.
const AgentTokenConfigPath = ConfigPath + ".d/00-homelab-agent-token.yaml"

// AgentTokenConfig returns the content of AgentTokenConfigPath. k3s takes the whole value as the password.
func AgentTokenConfig(t Token) Secret {
	return NewSecret("agent-token: " + strconv.Quote(t.Password.Reveal()) + "\n")
}

// SeparateAgentToken returns a cluster's agent token, if that is not the server token. forAgents is the output of
// AgentTokenScript. The result has the CA hash of the server token, which is the one that was verified.
func SeparateAgentToken(forServers, forAgents Secret) (_ Token, separate bool) {
	server, err := ParseToken(forServers)
	if err != nil {
		return Token{}, false
	}
	agent, err := ParseToken(forAgents)
	if err != nil || agent.User != agentUser || agent.Password.Reveal() == server.Password.Reveal() {
		return Token{}, false
	}
	agent.CAHash = server.CAHash
	return agent, true
}
