"""The node agent: takes part in the leader election, runs tasks and reports its health.

python3 -m bob.agent --config /etc/bob/agent/agent.json
"""
