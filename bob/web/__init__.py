"""The web console: pages and a JSON API over the same views, and the actions of `bob.actions`."""
