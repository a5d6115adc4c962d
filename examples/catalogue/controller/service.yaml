title: A controller that reconciles a prefix of Consul's KV
driver: raw_exec
count: 1
parameters:
  folder: {type: text, default: controller/wanted, pattern: "[a-z/]+", title: The prefix to watch}
  interval: {type: integer, default: 5, minimum: 1, maximum: 3600, unit: s, title: Polling interval}
  token: {type: text, secret: true, generate: uuid, title: Token of the controlled system}
config_update: auto
templates: [controller.env]
