"""The settings with which a proxy starts without a server, and follows it to a new address. Each fix of either must name all of them."""

# nginx looks up a name that is written out only once, and keeps the answer for a variable as long as Docker says, which is 600 s.
# A variable is first matched against the upstreams, and each name that is written out makes one.
NGINX_LOOKUP = "`resolver 127.0.0.11 valid=10s` and the server's name in a variable in each `proxy_pass` of nginx"
HAPROXY_LOOKUP = "`resolvers` and `init-addr last,libc,none` in HAProxy"
