package fence

import "strings"

// AgentText returns what the lock servers record as the agent of an attempt, such as "fence_ipmilan off". Their
// records have no field for the action. The name of an agent contains no white space; ccs rejects that.
func AgentText(agent, action string) string { return agent + " " + action }

// ActionOf returns the action in a result of AgentText, and "" for a text without one.
func ActionOf(agentText string) string {
	_, action, _ := strings.Cut(agentText, " ")
	return action
}

// AgentOf returns the agent in a result of AgentText.
func AgentOf(agentText string) string {
	agent, _, _ := strings.Cut(agentText, " ")
	return agent
}
