//! What hosted services tell about themselves, in `INFO` and in the commands of a cluster.
//!
//! Nothing here was observed on a real instance. Each behaviour names its source, or says that it
//! is inferred. Alibaba's pages are under <https://help.aliyun.com/zh/redis/>.

/// Lua statements that shorten the text `info` to that of Azure Cache for Redis.
///
/// A published reply of its engine 6.0.14 has only the role under Replication.
pub(super) const ONLY_ROLE: &str =
    "info = info:gsub('(role:%a+%s%s).-repl_backlog_histlen:%d+%s%s', '%1')";

/// Alibaba withholds Persistence too. Its notes `support/apsaradb-for-redis-community-edition` add
/// `role` in 2020 and nothing since, and oliver006/redis_exporter#361 has a reply with a `run_id`.
pub(super) const NO_PERSISTENCE: &str = "info = info:gsub('# Persistence[^#]*', '')";

/// Direct mode and the proxy of a cluster both report one (tair-opensource/RedisShake#855).
pub(super) const AS_CLUSTER: &str = "info = info:gsub('cluster_enabled:0', 'cluster_enabled:1')";

/// The proxy's reply has no `run_id` or `redis_mode` (StackExchange/StackExchange.Redis#1499), but
/// a `proxy_run_id` (qishibo/AnotherRedisDesktopManager#1284). Its Replication is inferred.
pub(super) const COMPOSED: &str =
    "info = info:gsub('run_id', 'proxy_run_id'):gsub('redis_mode:%a+%s%s', '')";

/// Azure Managed Redis lists a placeholder. This is inferred from another project's imitation.
pub(super) const PLACEHOLDER: &str = "info = info:gsub('role:master%s%s', \
    '%0connected_slaves:1\\r\\nslave0:ip=0.0.0.0,port=0,state=online,offset=0,lag=0\\r\\n')";

/// Returns a line of Lua that applies `edits` to each `INFO` of the script behind it. That a script
/// gets the same reply as a client is inferred.
pub(super) fn editing_info(edits: &[&str]) -> String {
    format!(
        "local server = redis local redis = setmetatable({{call = function(name, ...) \
         local info = server.call(name, ...) if name == 'INFO' then {} end return info end}}, \
         {{__index = server}}) ",
        edits.join(" ")
    )
}

/// Returns the reply to `CLUSTER SLOTS` for primaries at these `ports`.
///
/// In direct mode, only primaries get an address (`user-guide/enable-the-direct-connection-mode`).
/// That the replicas are therefore not listed is inferred.
pub(super) fn cluster_slots(ports: &[u16]) -> String {
    let ranges = shards(ports).map(|(id, port, first, last)| {
        format!("*3\r\n:{first}\r\n:{last}\r\n*3\r\n{}:{port}\r\n{}", bulk("127.0.0.1"), bulk(&id))
    });
    format!("*{}\r\n{}", ports.len(), ranges.collect::<String>())
}

/// Returns the reply to `CLUSTER NODES` of the primary at the port `own`. The proxy invents a
/// replica at its own address (StackExchange/StackExchange.Redis#2646).
pub(super) fn cluster_nodes(ports: &[u16], own: u16, is_proxy: bool) -> String {
    let mut lines = Vec::new();
    for (id, port, first, last) in shards(ports) {
        let flags = if port == own { "myself,master" } else { "master" };
        lines.push(format!("{id} 127.0.0.1:{port} {flags} - 0 0 0 connected {first}-{last}\n"));
        if is_proxy {
            lines.push(format!("{:040} 127.0.0.1:{port} slave {id} 0 0 0 connected\n", 0));
        }
    }
    bulk(&lines.concat())
}

/// Returns the ID, the port, and the first and the last slot of each primary.
fn shards(ports: &[u16]) -> impl Iterator<Item = (String, u16, usize, usize)> {
    let start = move |at: usize| at * 16_384 / ports.len();
    let shard = move |(at, &port)| (format!("{port:040}"), port, start(at), start(at + 1) - 1);
    ports.iter().enumerate().map(shard)
}

pub(super) fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}
