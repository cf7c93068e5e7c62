-- A Tarantool node with one synchronous space of registers, served over the protocol of examples/raft_library/node.py.
local json, socket = require("json"), require("socket")
local data, host, client_port, peer_port, quorum, primary = unpack(arg)  -- the primary itself gets no last argument

box.cfg {
  work_dir = data,
  listen = host .. ":" .. peer_port,
  read_only = primary ~= nil,
  replication = primary and primary .. ":" .. peer_port,
  replication_synchro_quorum = tonumber(quorum),
  wal_mode = "fsync",
  checkpoint_interval = 3,
  feedback_enabled = false,
}
if not primary then
  box.once("schema", function()
    box.schema.user.grant("guest", "replication")
    box.schema.space.create("registers", { is_sync = true }):create_index("key", { parts = { 1, "string" } })
  end)
end

-- Nothing yields between the read and the write, so a cas is atomic.
local function apply(f, key, first, second)
  local row = box.space.registers:get(key)
  local value = row and row[2] or json.NULL
  if f == "read" then return value end
  if f == "cas" and value ~= first then return false end
  box.space.registers:replace { key, f == "cas" and second or first }
  return true
end

socket.tcp_server(host, client_port, function(connection)
  while true do
    local line = connection:read("\n")
    if not line or line == "" then return end
    local ok, result = pcall(apply, unpack(json.decode(line)))
    connection:write(json.encode(ok and { value = result } or { error = tostring(result) }) .. "\n")
  end
end)
