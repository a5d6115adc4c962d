"""Accounts, directories, roles, API tokens and department quotas, all stored in Keystone."""
