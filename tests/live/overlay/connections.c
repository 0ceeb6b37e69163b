/* Accepts connections on port 7000, or opens them to an address for a second and prints their rate. */
#include <arpa/inet.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

int main(int count, char **arguments) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(7000)};
    if (count == 1) {
        int listener = socket(AF_INET, SOCK_STREAM, 0);
        if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 4096)) return 1;
        /* A reset leaves no socket in TIME_WAIT. */
        struct linger reset = {1, 0};
        setsockopt(listener, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
        for (;;) {
            int accepted = accept(listener, NULL, NULL);
            char byte;
            if (read(accepted, &byte, 1) < 0) perror("read");
            close(accepted);
        }
    }
    address.sin_addr.s_addr = inet_addr(arguments[1]);
    long opened = 0;
    double began = now();
    for (; now() - began < 1; opened++) {
        int connection = socket(AF_INET, SOCK_STREAM, 0);
        char byte = 0;
        if (connect(connection, (struct sockaddr *)&address, sizeof address) || write(connection, &byte, 1) != 1) return perror("connect"), 1;
        if (read(connection, &byte, 1) > 0) return 1;
        close(connection);
    }
    return printf("%f\n", opened / (now() - began)) < 0;
}
