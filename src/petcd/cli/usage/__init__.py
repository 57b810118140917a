"""`petcd usage` and `petcd top`.

storage   `petcd usage`: what fills the database
top       `petcd top`: which clients load the cluster
options   the flags that both commands share
output    tables and JSON
"""
