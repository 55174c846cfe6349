name: list
# The static assets are public. The function itself checks for a token.
public: true
site: true
triggers:
  - cron: "0 3 * * *"
  - topic: accounts:deleted
