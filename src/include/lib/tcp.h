/*
 * tcp.h
 *    The options of the TCP connections of the server and its tools.
 */
#ifndef LIB_TCP_H
#define LIB_TCP_H

/*
 * As in etcd, the first probe follows 30 s of silence.  Depending on the Go
 * release that built it, etcd then sends 9 probes at intervals of 15 or 30 s.
 * We probe as often as the former, and for as long as the latter.
 */
#define TCP_KEEPALIVE_IDLE_SEC 30
#define TCP_KEEPALIVE_INTERVAL_SEC 15
#define TCP_KEEPALIVE_COUNT 18

extern void tcp_set_options(int fd);

#endif /* LIB_TCP_H */
