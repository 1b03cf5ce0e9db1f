# Waivers allow a counter to exceed bench/counters/baseline.json until an expiry date. Example:
#
#   waivers:
#     - metric: three/produce/wal-bytes
#       allow: 3%             # allowed increase: a percentage, or a number in the metric's unit
#       reason: why the increase is acceptable
#       expires: 2027-01-31   # at most 90 days ahead; from this day on the waiver is an error
waivers: []
