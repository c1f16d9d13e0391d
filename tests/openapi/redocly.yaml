telemetry: off
extends: [recommended-strict]
rules:
  # remote_test exists for Narad's clients and always returns 501.
  operation-2xx-response: off
