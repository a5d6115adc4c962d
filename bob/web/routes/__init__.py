"""HTTP routes, which only parse requests, call views or actions, and render the result."""
