conclave group write developers
conclave auth enable approle
conclave approle role write web
