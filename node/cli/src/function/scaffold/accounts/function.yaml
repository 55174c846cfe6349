name: {{name}}
public: true
# Emails are sent in the background. The function itself retries a failed mail service; `retry` covers other failures.
triggers:
  - topic: "{{name}}:mail"
retry:
  count: 5
  delay: 5
env:
  # Your mail service. Store its key with `orama secrets set MAIL_KEY -`.
  MAIL_URL: ""
  # For development only: "true" logs emails while MAIL_URL is empty. Anyone who reads the log can take over accounts.
  MAIL_LOG: "false"
  # For sign-in with Google and GitHub: the page of your app that they redirect to, and your client IDs. Store the
  # client secrets as the secrets GOOGLE_CLIENT_SECRET and GITHUB_CLIENT_SECRET.
  OAUTH_REDIRECT_URL: ""
  GOOGLE_CLIENT_ID: ""
  GITHUB_CLIENT_ID: ""
