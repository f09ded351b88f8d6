conclave group write developers
conclave auth enable approle
conclave auth approle role write web --secret-id-ttl 90d
