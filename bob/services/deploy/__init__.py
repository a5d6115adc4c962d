"""Service deployment: survey, plan, prepare the hosts, register the job, wait and verify."""
