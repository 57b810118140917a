"""etcd's v2 API over HTTP. This package only translates; `petcd.member.v2` has the key tree."""
