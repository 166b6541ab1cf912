return redis.call('ZCARD', KEYS[2])
