name: call-push-handler
memory: 128
timeout: 30
retry:
  count: 3
  delay: 1
env:
  FCM_URL: https://fcm.googleapis.com/v1/projects/my-project/messages:send
  APNS_URL: https://api.push.apple.com
  APNS_TOPIC: com.example.calls.voip
build:
  language: go   # apple.go signs with crypto/ecdsa
