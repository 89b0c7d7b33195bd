schemas:
  order: {versions: [{file: order.json}]}
topics:
  orders: {schema_subject: order, dedup_window: 1h, senders: [billing, shipping, refunds]}
queues:
  billing:
    topics: [orders]
    route: order.placed
    senders: [checkout]
    workers: [billing]
  shipping:
    topics: [orders]
    route: order.paid
    lease: 10s
    dead_letter_topic: refunds
    workers: [shipping]
  refunds:
    owns_dead_letters: true
    unlimited_attempts: true
    workers: [refunds]
  mail:
    topics: [orders]
    route: order.*
    start: end
    workers: [mail]
