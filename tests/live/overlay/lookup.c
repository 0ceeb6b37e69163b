/* Prints the address of a name, as the C library resolves it. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(int count, char **arguments) {
    struct addrinfo *found;
    if (count != 2 || getaddrinfo(arguments[1], NULL, NULL, &found) != 0) return 1;
    return puts(inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr)) < 0;
}
