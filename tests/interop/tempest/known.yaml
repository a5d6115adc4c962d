# Failures that Bob's configuration does not cause: a pattern of test names, and the reason.
