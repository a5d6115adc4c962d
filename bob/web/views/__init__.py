"""One function for each page. What it returns is both the API's JSON and its template's data."""
