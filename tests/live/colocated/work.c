/* `work SECONDS` uses that much CPU time. Without an argument, it serves HTTP on port 8080, with 5 ms of CPU time per request. */
#include <netinet/in.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static double cpu_seconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

static void burn(double seconds) {
    for (double end = cpu_seconds() + seconds; cpu_seconds() < end;)
        for (volatile int step = 0; step < 20000; step++) {}
}

int main(int count, char **arguments) {
    if (count > 1) {
        burn(atof(arguments[1]));
        return 0;
    }
    static const char response[] = "HTTP/1.0 200 OK\r\n\r\n";
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(8080)};
    int server = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(server, (struct sockaddr *)&address, sizeof address) || listen(server, 1024))
        return 1;
    for (;;) {
        char request[1024];
        int client = accept(server, NULL, NULL);
        if (read(client, request, sizeof request) > 0) {
            burn(0.005);
            send(client, response, sizeof response - 1, MSG_NOSIGNAL);
        }
        close(client);
    }
}
