"""What users of the web console can ask for, who may, and the record of who did."""
