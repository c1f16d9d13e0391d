package client

import "hash/crc32"

// ShardOf returns the shard of a key in a topic with count shards: the CRC-32 (IEEE, as in zlib) of the key's bytes,
// modulo count. The result never changes between releases. It panics if count is not positive.
//
// Growing a topic changes the shard of most keys. If the count doubles, each key of shard n stays there or goes to
// shard n plus the old count. A client may still have the old count, so a shard must refuse a key that is not its own.
func ShardOf(key []byte, count int) int {
	if count <= 0 {
		panic("veena: ShardOf needs a positive shard count")
	}
	return int(uint64(crc32.ChecksumIEEE(key)) % uint64(count))
}

// RouteOf returns the route of a key's shard, as [ShardOf] defines it. It returns false once the topic is deleted.
func (t *Table) RouteOf(key []byte) (Route, bool) {
	if len(t.Routes) == 0 {
		return Route{}, false
	}
	return t.Routes[ShardOf(key, len(t.Routes))], true
}
