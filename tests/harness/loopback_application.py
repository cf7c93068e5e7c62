"""An HTTP server on loopback that the steps of a scenario can be sent to."""

from http.server import ThreadingHTTPServer


class Server(ThreadingHTTPServer):
    """Also stands in for the application: every service is this server, except `down`."""

    def locate(self, service, port):
        return "127.0.0.1", 1 if service == "down" else self.server_port

    def describe_ports(self, service):
        return "8000"

    def describe_logs(self, service):
        return f"docker compose logs {service}"

    def handle_error(self, request, client_address):  # the client leaves in the middle of the huge answer
        pass
