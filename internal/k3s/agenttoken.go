package k3s

import "strconv"

// A k3s agent always logs in as the user node. A server with the setting agent-token accepts only that password for it, and
// any other server only that of the server token.
const agentUser = "node"

// agentTokenPath is a server's file with the token for agents. By default it is a link to ServerToken.
const agentTokenPath = "/var/lib/rancher/k3s/server/agent-token"

// AgentTokenScript prints the token that a server wants from agents, or nothing if its k3s is too old for that file.
const AgentTokenScript = "[ ! -e " + agentTokenPath + " ] || cat " + agentTokenPath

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
